//go:build deterministic

package scheduler

import "runtime"

const deterministic = true

type process = runtime.SimProcess

func start(seed uint64, shuffledTurns int) { runtime.SimStart(seed, shuffledTurns) }

func setProcess(p *process) (previous *process) { return runtime.SimSetProcess(p) }
