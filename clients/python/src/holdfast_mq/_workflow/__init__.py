"""The durable calls of a handler: steps, sleeps, waits and maps.

`Job` describes each call with a class of `_calls`. In a workflow, `_workflow_run` passes it to `_rules`, which save it in
the `_journal` through `_journal_link`. In a plain task, `_task_steps` saves it in the checkpoint of `_steps`.
"""
