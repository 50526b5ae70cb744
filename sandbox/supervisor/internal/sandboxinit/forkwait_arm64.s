#include "go_asm.h"
#include "textflag.h"

#define SYS_exit_group	94
#define SYS_waitid	95
#define SYS_clone	220
#define P_PID		1
#define EINTR		4

// func forkAndWait(flags uintptr) (errno syscall.Errno)
TEXT ·forkAndWait(SB),NOSPLIT|NOFRAME,$0-16
	MOVD	flags+0(FP), R0
	MOVD	ZR, R1
	MOVD	ZR, R2
	MOVD	ZR, R3
	MOVD	ZR, R4
	MOVD	ZR, R5
	MOVD	$SYS_clone, R8
	SVC
	CMP	$0, R0
	BGT	parent
	NEG	R0, R0
	MOVD	R0, errno+8(FP)
	RET
parent:
	MOVD	R0, R1
	MOVD	$const_waitOptions, R3
	MOVD	$SYS_waitid, R8
wait:
	MOVD	$P_PID, R0
	SVC
	CMN	$EINTR, R0
	BEQ	wait
exit:
	MOVD	ZR, R0
	MOVD	$SYS_exit_group, R8
	SVC
	B	exit
