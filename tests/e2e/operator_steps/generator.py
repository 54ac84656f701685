"""Generates a history from a seed: a correct sequence, a wrong one, or the first followed by the second.

A correct sequence is a procedure of the manual, as a list of phases. The steps of a phase may come in any order.
A wrong one is such a procedure with a mistake, or consists of random steps.
"""

import random
from collections.abc import Callable, Iterator
from typing import Final

import attrs

from tests.e2e.drawn_runs import deal
from tests.e2e.operator_steps.steps import (
    AUTHORITIES,
    FIRST_BROKER,
    VOTERS,
    Damage,
    Edit,
    Health,
    History,
    Manner,
    MoveLeader,
    Part,
    Reload,
    Restart,
    Role,
    Step,
)

type Phases = list[list[Step]]

_RANDOM_STEPS: Final = "random steps"


class _Generator:
    def __init__(self, rng: random.Random, brokers: tuple[int, ...], *, has_kafka: bool) -> None:
        self._rng = rng
        self._brokers = brokers
        self._damageable = VOTERS if has_kafka else (*VOTERS, *brokers)
        self._authority = AUTHORITIES[0]
        """The CA of all certificates after the correct sequences so far."""
        self.procedures: dict[str, Callable[[], Phases]] = {
            "change of CA by reloads": lambda: self._change_ca(self._reloads),
            "change of CA by restarts": lambda: self._change_ca(self._rolling_restart),
            "renewal": self._renew,
            "moved voters": self._move_voters,
            "damage": self._damage_and_restart,
        }

    # ---- the procedures

    def _shuffled[T](self, items: tuple[T, ...]) -> list[T]:
        return self._rng.sample(items, len(items))

    def _reloads(self, edit: Edit) -> list[Step]:
        return [Reload(id, edit) for id in self._shuffled(VOTERS)]

    def _rolling_restart(self, edit: Edit) -> list[Step]:
        """The manual's loop, which tries a restarted voter before it stops the last one."""
        first, second, third = self._shuffled(VOTERS)
        return [Restart(first, edit), Restart(second, edit), MoveLeader(first), Restart(third, edit)]

    def _restart_brokers(self, edit: Edit) -> list[Step]:
        return [Restart(id, edit) for id in self._shuffled(self._brokers)]

    def _change_ca(self, change_controllers: Callable[[Edit], list[Step]]) -> Phases:
        """Restarts take long, so the controllers' truststores are usually reloaded in either procedure."""
        change_truststores = change_controllers if self._rng.random() < 0.2 else self._reloads
        old = self._authority
        new = self._authority = self._rng.choice(AUTHORITIES.replace(old, ""))
        phases = [change_truststores(Edit(trusts=old + new))]
        if self._rng.random() < 0.5:
            phases += [self._restart_brokers(Edit(trusts=old + new, issuer=new))]
            phases += [change_controllers(Edit(issuer=new))]
        else:
            phases += [self._restart_brokers(Edit(trusts=old + new))]
            phases += self._shuffled(
                (change_controllers(Edit(issuer=new)), self._restart_brokers(Edit(issuer=new)))
            )
        phases += [[MoveLeader(Role.FIRST_FOLLOWER)], change_truststores(Edit(trusts=new))]
        if self._rng.random() < 0.4:
            phases += [self._restart_brokers(Edit(trusts=new))]
        return phases

    def _renew(self) -> Phases:
        edit = Edit(issuer=self._authority)
        return [self._reloads(edit), self._rng.choice((self._restart_brokers, self._rolling_restart))(edit)]

    def _move_voters(self) -> Phases:
        """The brokers' lists are corrected before the last voter that they name moves."""
        first, second, third = (Restart(id, Edit(moves=True)) for id in self._shuffled(VOTERS))
        lists = Edit(lists=VOTERS)
        return [[first, second, MoveLeader(first.node)], self._restart_brokers(lists), [third]]

    def _damage_and_restart(self) -> Phases:
        damages = [self._damage(id) for id in self._rng.sample(self._damageable, self._rng.randint(1, 3))]
        return [[*damages], [Restart(damage.node) for damage in damages]]

    def _damage(self, id: int) -> Damage:
        return Damage(id, self._rng.choice(list(Part)), self._rng.random())

    # ---- sequences

    def correct(self, name: str) -> list[Step]:
        return [*(step for phase in self.procedures[name]() for step in phase), Health(must_pass=True)]

    def wrong(self, name: str) -> list[Step]:
        """Returns steps with health checks between them. It ends with a check, and with a restart of the leader."""
        steps: list[Step] = []
        for step in self._random_steps() if name == _RANDOM_STEPS else self._with_mistake(name):
            steps.append(self._without_promise(step))
            if self._rng.random() < 0.1:
                steps.append(self._health())
        return [*steps, *self._shuffled((self._health(), Restart(Role.LEADER, manner=Manner.OBEYS)))]

    def _health(self) -> Health:
        return Health(through_broker=self._rng.random() < 0.2)

    def _without_promise(self, step: Step) -> Step:
        if isinstance(step, Restart):
            return attrs.evolve(step, manner=self._rng.choice((Manner.OBEYS, Manner.INSISTS)))
        return attrs.evolve(step, must_succeed=False) if isinstance(step, MoveLeader) else step

    def _with_mistake(self, name: str) -> list[Step]:
        """The operator forgets brokers or a phase, or takes a phase too early, and may stop before the end."""
        rng, phases = self._rng, self.procedures[name]()
        forgotten: list[int] = []
        match rng.choice(("brokers", "brokers", "phase", "order")):
            case "brokers":
                forgotten = rng.sample(self._brokers, rng.randint(1, len(self._brokers)))
            case "phase":
                del phases[rng.randrange(len(phases) - 1)]
            case "order":
                late = rng.randrange(1, len(phases))
                phases.insert(rng.randrange(late), phases.pop(late))
        has_trials = rng.random() < 0.5
        steps = [
            step
            for phase in phases
            for step in phase
            if not isinstance(step, Health) and step.node not in forgotten
            if has_trials or not isinstance(step, MoveLeader)
        ]
        return steps[: rng.randint(len(steps) // 2, len(steps) * 3 // 2)]

    def _random_steps(self) -> Iterator[Step]:
        """Most truststores get a second CA first. Otherwise the controllers would refuse nearly every reload."""
        rng, old = self._rng, self._authority
        new = rng.choice(AUTHORITIES.replace(old, ""))
        yield from (step for step in self._reloads(Edit(trusts=old + new)) if rng.random() < 0.9)
        for _ in range(rng.randint(2, 5)):
            trusts, issuer = rng.choice((old, new, old + new, old + new)), rng.choice((old, new, new))
            stores = rng.choice(
                (Edit(trusts=trusts), Edit(issuer=issuer), Edit(trusts=trusts, issuer=issuer))
            )
            voter, broker = rng.choice((*VOTERS, *Role)), rng.choice(self._brokers)
            lists = Edit(lists=tuple(sorted(rng.sample(VOTERS, rng.randint(1, 3)))))
            yield from rng.choice(
                (
                    [Reload(voter, stores)],
                    self._reloads(Edit(issuer=issuer)),
                    [Restart(voter, rng.choice((stores, Edit(), Edit(moves=True))))],
                    [Restart(role, stores) for role in (Role.FIRST_FOLLOWER, Role.SECOND_FOLLOWER)],
                    [Restart(broker, stores)],
                    [Restart(broker, lists)],
                    [MoveLeader(voter)],
                    [self._damage(rng.choice(self._damageable))],
                )
            )


_PLANS: Final = (
    ("change of CA by reloads", None),
    ("change of CA by restarts", None),
    ("moved voters", None),
    ("damage", None),
    ("renewal", "moved voters"),
    (None, "change of CA by reloads"),
    (None, "change of CA by reloads"),
    (None, "change of CA by restarts"),
    (None, "moved voters"),
    (None, _RANDOM_STEPS),
    (None, _RANDOM_STEPS),
    (None, _RANDOM_STEPS),
)
"""The correct sequence and the wrong one of each history in a deck of seeds."""


def generate(seed: int, max_brokers: int = 2, *, has_kafka: bool = False) -> History:
    """Returns the seed's history. The files of Kafka brokers are not damaged."""
    rng = random.Random(seed)
    brokers = tuple(range(FIRST_BROKER, FIRST_BROKER + rng.randint(1, max_brokers)))
    generator = _Generator(rng, brokers, has_kafka=has_kafka)
    correct, wrong = deal(seed, "sequences", _PLANS)
    correct_steps = generator.correct(correct) if correct else []
    wrong_steps = generator.wrong(wrong) if wrong else []
    names = (
        correct and f"correct {correct}",
        wrong if wrong == _RANDOM_STEPS else wrong and f"wrong {wrong}",
    )
    return History(
        seed=seed,
        brokers=brokers,
        shares_address=rng.random() < 0.2,
        sequences=tuple(filter(None, names)),
        steps=(*correct_steps, *wrong_steps),
        correct_steps=len(correct_steps),
    )
