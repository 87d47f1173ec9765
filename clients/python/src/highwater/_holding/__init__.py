"""The life of a lease: waiting, sealing, renewal and release."""
