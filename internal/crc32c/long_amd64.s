#include "textflag.h"

// A checksum is a remainder of polynomials. It stays the same if a block is multiplied by x^2048
// modulo the polynomial, and added to the next block. So all blocks are folded into the last
// one, and the processor's CRC32 sums that.

// FOLD multiplies 64 bytes by the factors in Z4, and adds what is a block further on.
#define FOLD(z, at) \
	VPCLMULQDQ $0x00, Z4, z, Z5 \
	VPCLMULQDQ $0x11, Z4, z, z  \
	VPTERNLOGD $0x96, at(SI), Z5, z

// func fold(remainder uint32, first *byte, blocks int) uint32
TEXT ·fold(SB), NOSPLIT, $256-28
	MOVL remainder+0(FP), AX
	MOVQ first+8(FP), SI
	MOVQ blocks+16(FP), CX

	// x^(2048+32) and x^(2048-32) modulo the polynomial, reflected and shifted by a bit.
	MOVQ            $0xdcb17aa4, DX
	MOVQ            DX, (SP)
	MOVQ            $0xb9e02b86, DX
	MOVQ            DX, 8(SP)
	VBROADCASTI32X4 (SP), Z4

	VMOVD     AX, X0
	VPXORQ    (SI), Z0, Z0
	VMOVDQU64 64(SI), Z1
	VMOVDQU64 128(SI), Z2
	VMOVDQU64 192(SI), Z3
	DECQ      CX

block:
	ADDQ $256, SI
	FOLD(Z0, 0)
	FOLD(Z1, 64)
	FOLD(Z2, 128)
	FOLD(Z3, 192)
	DECQ CX
	JNZ  block

	VMOVDQU64 Z0, (SP)
	VMOVDQU64 Z1, 64(SP)
	VMOVDQU64 Z2, 128(SP)
	VMOVDQU64 Z3, 192(SP)
	VZEROUPPER
	XORL      AX, AX

word:
	CRC32Q (SP)(CX*8), AX
	INCQ   CX
	CMPQ   CX, $32
	JNE    word

	MOVL AX, ret+24(FP)
	RET
