"""The durable calls of a workflow: steps, sleeps, waits and maps.

`Job` describes each call with a class of `_calls`. `_workflow_run` passes it to `_rules`, which save it in the `_journal`
through `_journal_link`.
"""
