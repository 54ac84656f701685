"""Moving replicas: one view of the cluster, one planner, and the engine that carries out its plans."""
