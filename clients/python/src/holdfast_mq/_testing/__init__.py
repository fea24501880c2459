"""The servers behind `holdfast_mq.testing`.

`_memory` imitates a server for the test client, with the help of the other `_memory` modules. `_node` runs a real one.
"""
