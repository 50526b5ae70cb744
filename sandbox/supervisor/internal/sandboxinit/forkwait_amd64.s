#include "go_asm.h"
#include "textflag.h"

#define SYS_clone	56
#define SYS_exit_group	231
#define SYS_waitid	247
#define P_PID		1
#define EINTR		4

// func forkAndWait(flags uintptr) (errno syscall.Errno)
TEXT ·forkAndWait(SB),NOSPLIT|NOFRAME,$0-16
	MOVQ	flags+0(FP), DI
	XORL	SI, SI
	XORL	DX, DX
	XORL	R10, R10
	XORL	R8, R8
	XORL	R9, R9
	MOVQ	$SYS_clone, AX
	SYSCALL
	CMPQ	AX, $0
	JGT	parent
	NEGQ	AX
	MOVQ	AX, errno+8(FP)
	RET
parent:
	MOVQ	$P_PID, DI
	MOVQ	AX, SI
	MOVQ	$const_waitOptions, R10
wait:
	MOVQ	$SYS_waitid, AX
	SYSCALL
	CMPQ	AX, $-EINTR
	JEQ	wait
exit:
	XORL	DI, DI
	MOVQ	$SYS_exit_group, AX
	SYSCALL
	JMP	exit
