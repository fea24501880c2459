# Django's settings load a password from secrets.txt. After its rotation, a new worker process has the new one.
# Output:
# old new
import os
import subprocess
import sys
from pathlib import Path

Path("secrets.txt").write_text("PASSWORD=old")
Path("settings.py").write_text("""
import os
os.environ.setdefault(*open("secrets.txt").read().split("="))
INSTALLED_APPS = ["holdfast_mq.django"]
TASKS = {"default": {"BACKEND": "holdfast_mq.django.HoldfastBackend", "OPTIONS": {"queue_prefix": os.environ["QUEUE"]}}}
""")
Path("tasks.py").write_text("""
import os, pathlib
from django.tasks import task

@task
def rotate():
    with open("seen", "a") as seen:
        print(os.environ["PASSWORD"], file=seen)
    pathlib.Path("secrets.txt").write_text("PASSWORD=new")
""")
os.environ["DJANGO_SETTINGS_MODULE"] = "settings"
enqueue = "import django; django.setup(); import tasks; tasks.rotate.enqueue(); tasks.rotate.enqueue()"
subprocess.run([sys.executable, "-c", enqueue], check=True)
work = [sys.executable, "-m", "django", "holdfast_work", "--burst", "--concurrency", "1", "--max-jobs", "1"]
subprocess.run(work, check=True, timeout=45, stdout=sys.stderr)
print(*Path("seen").read_text().split())
