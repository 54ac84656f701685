"""Migration of a cluster from ZooKeeper to the quorum (KIP-866), and rollback.

A controller loads this package through `controller.migration_interface`, which `attachment` implements.

1. `quorate migrate plan` reads and decodes the znodes and shows what the migration would do (`plan`); `migrate
   rehearse` copies them into a separate controller.
2. Controllers with the migration flag begin their log with ZkMigrationState(PRE_MIGRATION) and reject writes of
   metadata that is still in ZooKeeper (`handlers.migration_guard`). Each runs the `driver`, which acts while its
   controller is active.
3. Brokers with the flag register with the quorum too; `readiness` lists the missing ones. `broker_settings`
   compares their settings with those of the voters (`voter_settings`).
4. `requests` handles the requests of `quorate migrate`, checks their `preconditions`, and writes an order to the log
   (`operations`). An order is the record of an operator's decision to run or to roll back.
5. The driver finds out which quorum has claimed the cluster (`ownership`), and claims it in one transaction (`claim`).
   It reads the znodes until two readings are equal (`reconciler`), and writes them to the log through
   `controller_access`: Begin, batches, ZkMigrationState(MIGRATION), End.
6. Each newer committed image is written to ZooKeeper, in transactions that check the claim. After any failure the
   driver makes all znodes equal to the image and continues.
7. Finalization and rollback first compare both sides (`verify`). Then `claim` keeps `/controller` permanently, or
   releases it. `status` has the progress and what the migration waits for.
"""
