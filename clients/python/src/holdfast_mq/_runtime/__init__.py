"""The services that all other parts share: the I/O thread, the clock, logging and error reports."""
