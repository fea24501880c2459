# manage.py gets a secret in a variable, and runs holdfast_work under a wrapper that applies only once.
# Output:
# Working on default
# hunter2 traced
import os
import subprocess
import sys
from pathlib import Path

FILES = {
    "manage.py": """
from django.core.management import execute_from_command_line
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
    print(os.environ["SECRET"], getattr(sys, "agent", "untraced"), flush=True)
""",
    "agent/sitecustomize.py": """
import os, sys
os.environ["PYTHONPATH"] = os.environ["PYTHONPATH"].partition(os.pathsep)[2]
if not os.environ.get("AGENT_APPLIED"):
    os.environ["AGENT_APPLIED"], sys.agent = "1", "traced"
""",
}

Path("agent").mkdir()
for name, text in FILES.items():
    Path(name).write_text(text)
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
subprocess.run([sys.executable, "-c", "import django; django.setup(); import tasks; tasks.reveal.enqueue()"], check=True)
os.environ["PYTHONPATH"] = os.path.abspath("agent") + os.pathsep + os.environ["PYTHONPATH"]
os.environ["SECRET"] = "hunter2"
subprocess.run([sys.executable, "manage.py", "holdfast_work", "--burst"], check=True, timeout=45)
