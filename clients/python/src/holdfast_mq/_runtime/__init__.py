"""The services that all other parts share: the I/O thread, the clock, logging, error reports and HOLDFAST_COMPAT."""
