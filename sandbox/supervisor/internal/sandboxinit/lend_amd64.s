#include "textflag.h"

#define SYS_clone	56

// func cloneOnStack(flags, stack uintptr, p *leaderPlan) (pid int, errno syscall.Errno)
TEXT ·cloneOnStack(SB),NOSPLIT,$8-40
	MOVQ	flags+0(FP), DI
	MOVQ	stack+8(FP), SI
	MOVQ	p+16(FP), R12
	XORL	DX, DX
	XORL	R10, R10
	XORL	R8, R8
	MOVQ	$SYS_clone, AX
	SYSCALL
	CMPQ	AX, $0
	JEQ	child
	JLT	failed
	MOVQ	AX, pid+24(FP)
	MOVQ	$0, errno+32(FP)
	RET
failed:
	NEGQ	AX
	MOVQ	$0, pid+24(FP)
	MOVQ	AX, errno+32(FP)
	RET
child:
	MOVQ	R12, 0(SP)
	CALL	·becomeChild(SB)
	UD2
