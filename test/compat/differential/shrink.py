"""Reduces a program to the steps and options that a difference needs."""

import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from steps import DEFAULTS, Step

OPTIONS = ("pipelined", "count", "padding", "mandatory", "expiration", "auto_delete", "exclusive", "multiple", "prefetch", "channel")
KEPT_ARGUMENTS = ("x-queue-type", "x-dead-letter-exchange", "x-dead-letter-routing-key")

Program = list[Step]


def shrink(program: Program, differs: Callable[[Program], bool], seconds: float) -> Program:
    deadline = time.monotonic() + seconds
    for reductions in (groups, single_steps, options, single_steps):
        for reduce in list(reductions(program)):
            if time.monotonic() > deadline:
                return program
            candidate = reduce(program)
            if candidate != program and differs(candidate):
                program = candidate
    return program


def groups(program: Program) -> Iterator[Callable[[Program], Program]]:
    yield partial(without_steps, [step for step in program if step.exchange])
    for name in ("queue", "op"):
        for value in sorted({getattr(step, name) for step in program} - {"", "declare", "publish"}):
            yield partial(without_steps, [step for step in program if getattr(step, name) == value])


def single_steps(program: Program) -> Iterator[Callable[[Program], Program]]:
    for step in reversed(program):
        yield partial(without_steps, [step])


def options(program: Program) -> Iterator[Callable[[Program], Program]]:
    for name in OPTIONS:
        yield partial(without_option, name)
    for name in sorted({name for step in program for name in step.arguments if name not in KEPT_ARGUMENTS}):
        yield partial(without_argument, name)


def without_steps(removed: Program, program: Program) -> Program:
    return [step for step in program if not any(step is other for other in removed)]


def without_option(name: str, program: Program) -> Program:
    return [replace(step, **{name: DEFAULTS[name]}) for step in program]


def without_argument(name: str, program: Program) -> Program:
    return [replace(step, arguments={key: value for key, value in step.arguments.items() if key != name}) for step in program]
