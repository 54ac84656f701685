"""The moments of a step at which the page holds the picture."""

from quorate.lab.run import Run


def captioned(step, seed, **options):
    """Each caption with the model at its time, as the page replays it. The last caption comes again at the end."""
    scripted, run = step.play(seed, **options), Run(step.model(seed, step.defaults | options))
    ends = [(scripted.now_ms, text) for at_ms, text in scripted.captions[-1:] if at_ms < scripted.now_ms]
    for at_ms, text in scripted.captions + ends:
        while scripted.clicks and scripted.clicks[0].at_ms <= at_ms:
            click = scripted.clicks.pop(0)
            run.wait(click.at_ms - run.now_ms)
            run.click(click.action, *click.nodes, value=click.value)
        run.wait(at_ms - run.now_ms)
        if at_ms >= scripted.begin_ms:
            yield text, run.model
