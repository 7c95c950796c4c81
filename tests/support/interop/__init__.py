"""Outside programs that use a pool or that a pool uses, such as Kubo, nginx and restic."""
