# manage.py decodes a variable in place, reads a secret's file, and guards its setup with a flag. Tasks see all three.
# Output:
# Working on default
# decoded hunter2 ready
import os
import subprocess
import sys
from pathlib import Path

FILES = {
    "manage.py": """
import base64, os, pathlib, sys
from django.core.management import execute_from_command_line
os.environ["KEY"] = base64.b64decode(os.environ["KEY"]).decode()
os.environ["PASSWORD"] = pathlib.Path(os.environ.pop("PASSWORD_FILE")).read_text()
if not os.environ.get("SETUP_DONE"):
    os.environ["SETUP_DONE"], sys.setup = "True", "ready"
execute_from_command_line()
""",
    "settings.py": """
import os
INSTALLED_APPS = ["holdfast_mq.django"]
TASKS = {"default": {"BACKEND": "holdfast_mq.django.HoldfastBackend", "OPTIONS": {"queue_prefix": os.environ["QUEUE"]}}}
""",
    "tasks.py": """
import os, sys
from django.tasks import task

@task
def reveal():
    print(os.environ["KEY"], os.environ["PASSWORD"], getattr(sys, "setup", "skipped"), flush=True)
""",
    "password": "hunter2",
}

for name, text in FILES.items():
    Path(name).write_text(text)
os.environ.update(DJANGO_SETTINGS_MODULE="settings", KEY="ZGVjb2RlZA==", PASSWORD_FILE="password")
subprocess.run([sys.executable, "-c", "import django; django.setup(); import tasks; tasks.reveal.enqueue()"], check=True)
subprocess.run([sys.executable, "manage.py", "holdfast_work", "--burst"], check=True, timeout=45)
