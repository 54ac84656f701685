"""One drawn history of requests at Quorate's controller and at Apache Kafka's: responses and state must agree.

plan, history, steps/     what a seed draws
stand_ins, messages       the brokers, and which of their replicas hold all acknowledged messages
controllers, side, wire   the two controllers, whose clocks the history moves
outcomes, comparison      what is compared after each request
effects                   what a difference means for users
documented, rules/        the deliberate differences, each of which the manual lists
planted, coverage         whether the test can fail, and how much of Kafka's controller it reaches
lockstep/                 a second comparison with the same rules, in which both controllers share one log

Both comparisons start at a random seed and print it; `--seed N` replays that history. With real controllers, `--trace`
prints each request, and a history counts up to an internal error of Kafka's. In lock-step, such an error needs a rule
too. Lock-step runs with `--results FILE` add up: `--report FILE` counts each seed once, with its last result.

What to do about a run's report:

- If it reports an undocumented difference, fix that. If the difference is deliberate, give it a rule in `rules/` that
  names its effects, and a row in docs/differences.md, or a section in docs/partition-differences.md.
  "Only Kafka has a leader" and "only Kafka keeps a replica" must each quote their own sentence from there.
- If only Kafka has a leader with all acknowledged messages, fix that. `messages.py` has the invariant.
- If a method is never reached, add a step in `steps/`, or a reason in `unreached.txt`.

Replica placement is random, so only its rack spread and balance are compared.
"""
