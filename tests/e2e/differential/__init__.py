"""One drawn history of requests at Quorate's controller and at Apache Kafka's: responses and state must agree.

plan, history, steps/     what a seed draws
stand_ins, messages       the brokers, and which of their replicas hold all acknowledged messages
controllers, side, wire   the two controllers, whose clocks the history moves
outcomes, comparison      what is compared after each request
effects                   what a difference means for users
documented, rules/        the differences that the manual lists
planted, coverage         whether the test can fail, and how much of Kafka's controller it reaches
lockstep/                 a second comparison with the same rules, in which both controllers share one log
"""
