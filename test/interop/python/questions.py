"""Asks as many questions as its input says, one after the other."""

import plexus

survey = plexus.Agent("survey")


@survey.task()
async def ask(count: int, context: plexus.Context) -> int:
    return sum([(await context.ask(["item", at], f"Item {at}?")).value for at in range(count)])


survey.run()
