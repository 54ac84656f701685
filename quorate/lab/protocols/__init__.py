"""The protocols that the lessons compare with Raft, each as a core without I/O (pure).

paxos/  Paxos and Multi-Paxos
"""
