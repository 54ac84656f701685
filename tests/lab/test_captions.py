"""Every caption of every lesson agrees with the run. A new caption needs its claim in `claims.py`."""

import pytest

from quorate.lab.lessons.menu import lessons
from tests.lab.claims import Picture, claims_of
from tests.lab.moments import captioned
from tests.rigs.sizes import size

STEPS = {
    f"{lesson.name}/{number}": step for lesson in lessons() for number, step in enumerate(lesson.steps, 1)
}


def false_captions(step, seed, **options):
    found = []
    for caption, model in captioned(step, seed, **options):
        claims, picture = list(claims_of(caption)), Picture(model)
        assert claims, f"No claim is checked of: {caption}"
        if not all(claim(picture) for claim in claims):
            found.append((caption, model.schedule.now_ms, seed, options))
    return found


@pytest.mark.sampled(5)
@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
def test_captions_agree_with_the_run(step):
    assert false_captions(step, step.seed) == []


@pytest.mark.slow
@pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)
@pytest.mark.full
def test_captions_agree_with_other_seeds_and_sliders(step):
    runs = [(seed, {}) for seed in size([1000], full=range(1000, 30_000, 1000))]
    for slider in step.sliders:
        values = size(slider.values[:1] + slider.values[-1:], full=slider.values)
        runs += [(step.seed, {slider.name: one}) for one in values if one != slider.default and one <= 1000]

    assert [one for seed, options in runs for one in false_captions(step, seed, **options)] == []
