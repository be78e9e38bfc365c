"""A program that shows a difference is shrunk to the steps that the difference needs."""

import os
from collections.abc import Collection
from dataclasses import replace

import trio

from tests.support.differential.comparison import Difference, compare
from tests.support.differential.program import LOSE, Loss, Program, Step
from tests.support.differential.servers import Servers

CHOSEN = os.environ.get("WOLFSCALE_DIFFERENTIAL_PROGRAM")
"""This is the name of the only program to run, or None."""
SHRINK_SECONDS = 300 if CHOSEN else 5


async def differences(servers: Servers, programs: list[Program]) -> list[str]:
    """Print the differences that programs show, and return the names of these programs."""
    names = []
    for difference in await compare(servers, programs):
        if difference.may_be_chance and not await repeats(servers, difference):
            print(f"not repeated, {difference.program.name}:", *difference.transcript[-3:], flush=True)
        else:
            print(await shrink(servers, difference, SHRINK_SECONDS), flush=True)
            names.append(difference.program.name)
    return names


async def repeats(servers: Servers, difference: Difference) -> bool:
    """Return whether a difference shows again in one of two further runs."""
    found = await compare(servers, [_up_to(difference)] * 2)
    return any(_is_same(difference, other) for other in found)


async def shrink(servers: Servers, difference: Difference, seconds: float) -> Difference:
    """Return the difference in the shortest program that is found in about this time."""
    deadline = trio.current_time() + seconds
    program = _up_to(difference)

    def removable() -> list[Step]:
        return [step for step in program.steps if not step.needed and step is not difference.step]

    async def try_without(steps: Collection[Step]) -> None:
        nonlocal difference, program
        if steps and trio.current_time() < deadline:
            for found in await compare(servers, [_without(program, steps)]):
                if _is_same(difference, found):
                    difference, program = found, found.program

    for session in range(len(program.sessions)):
        if difference.step is None or session != difference.step.session:
            await try_without([step for step in program.steps if step.session == session])
    size = len(removable())
    while size > 1:
        size, steps = (size + 2) // 3, removable()
        for start in range(0, len(steps), size):
            await try_without(steps[start : start + size])
    return difference


def _is_same(one: Difference, other: Difference) -> bool:
    return one.step is other.step and one.errnos == other.errnos


def _up_to(difference: Difference) -> Program:
    """Return a difference's program without what follows the difference."""
    program, step = difference.program, difference.step
    if step is None:
        return program
    program = _without(program, program.steps[program.steps.index(step) + 1 :])
    needs_loss = program.after or any(LOSE in step.statements for step in program.opening)
    return program if needs_loss else replace(program, loss=Loss.NONE)


def _without(program: Program, steps: Collection[Step]) -> Program:
    return replace(
        program,
        before=tuple(step for step in program.before if step not in steps),
        opening=tuple(step for step in program.opening if step not in steps),
        after=tuple(step for step in program.after if step not in steps),
    )
