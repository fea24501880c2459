# A misspelled name in HOLDFAST_COMPAT stops the command at its start.
# Since: 0.6.0
# Output:
# 1 holdfast-mq: HOLDFAST_COMPAT has the unknown name 'supervisors'
import os
import subprocess

environment = os.environ | {"HOLDFAST_COMPAT": "supervisors"}
result = subprocess.run(["holdfast-mq", "shop"], env=environment, capture_output=True, text=True, timeout=45)
print(result.returncode, result.stderr.partition(";")[0])
