"""`ralnode offsite run`: restic reads a read-only mount of the pool. We encrypt and transfer nothing ourselves."""
