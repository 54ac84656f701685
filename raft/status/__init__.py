"""What a replica reports of its core: for DescribeQuorum, the readiness probe and the metrics (pure)."""
