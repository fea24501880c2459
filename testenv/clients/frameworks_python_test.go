package clients

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestPythonRecipesQuoteTheirExamples(t *testing.T) {
	var sources strings.Builder
	for _, name := range strings.Fields(`python/service.py django/shop/jobs.py django/shop/views.py
		sentry/billing.py sentry/billing.mjs sentry/main.go`) {
		source, err := os.ReadFile("../../docs/examples/" + name)
		check(t, err)
		sources.Write(source)
	}
	_, nativeTasks, _ := strings.Cut(readPage(t, "docs/guide/django.md"), "\n## Native tasks\n")
	for name, page := range map[string]string{
		"django.md":            nativeTasks,
		"python-frameworks.md": readPage(t, "docs/guide/python-frameworks.md"),
		"observability.md":     readPage(t, "docs/guide/observability.md"),
	} {
		blocks := regexp.MustCompile("(?s)```(?:python|js|go)\n(.*?)```").FindAllStringSubmatch(page, -1)
		if len(blocks) == 0 {
			t.Errorf("%s has no code", name)
		}
		for _, block := range blocks {
			if !strings.Contains(sources.String(), block[1]) {
				t.Errorf("no example has this block of %s:\n%s", name, block[1])
			}
		}
	}
}

// testFrameworks runs the programs of testdata/python, which check themselves.
func (p pythonProject) testFrameworks(t *testing.T) {
	check(t, os.CopyFS(p.dir, os.DirFS("testdata/python")))
	p.serves(t, `"sent invitation to ada"`, "uvicorn", "--fd=3", "service:app")
	programs := []string{"greenlets.py", "frozen_time.py", "sentry_scopes.py", "real_node.py", "waiting.py", "large_values.py"}
	installed, err := filepath.Glob(p.venv + "/lib/*/site-packages")
	check(t, err)
	for _, program := range programs { // PYTHON has the frameworks already, and the project has the wheel
		cmd := p.command(t, cmp.Or(os.Getenv("PYTHON"), "python3"), filepath.Join(p.dir, program))
		cmd.Env = append(cmd.Env, "PYTHONPATH="+installed[0])
		succeed(t, cmd)
	}
	if os.Getenv("SOAK") != "1" {
		return
	}
	p.venv = newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "celery", "gevent", "freezegun", "sentry-sdk")
	stop := p.background(t, p.tool(t, "celery", "-A", "green_celery", "worker", "--pool", "gevent", "--concurrency", "50"))
	for _, program := range append(programs, "forward_annotations.py", "green_celery.py") {
		succeed(t, p.tool(t, "python", program))
	}
	check(t, stop())
}

func TestPydanticAIAgentsAwaitApprovals(t *testing.T) {
	if os.Getenv("SOAK") != "1" {
		t.Skip("it installs Pydantic AI, and outlasts a timeout; set SOAK=1")
	}
	p := newPythonProject(t)
	check(t, os.CopyFS(p.dir, os.DirFS("testdata/python")))
	p.install(t, "pydantic-ai-slim==2.86.0")
	out, err := p.tool(t, "python", "agents.py").CombinedOutput()
	t.Logf("%s", out)
	check(t, err)
}

const djangoDroppedConnections = `
from django.contrib.auth.models import User
from django.db import connection
from shop.jobs import count, welcome

user = User.objects.create(username="ada")
for _ in range(2):
    assert welcome.using(max_attempts=1).enqueue(user.id).result() == "Welcome, ada"
    assert count.using(max_attempts=1).enqueue().result() == 1
    with connection.cursor() as cursor:
        cursor.execute("""SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity
            WHERE application_name = 'shop' AND pid <> pg_backend_pid()""")
        assert cursor.fetchall(), "the worker keeps a connection"
`

const djangoNativeURLs = `
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from shop.views import invite

urlpatterns = [path("invite", csrf_exempt(invite))]
`

// testNativeTasks adds the recipe to a Django project that uses PostgreSQL.
func (p pythonProject) testNativeTasks(t *testing.T) {
	check(t, os.CopyFS(p.dir, os.DirFS("../../docs/examples/django")))
	settings, err := os.ReadFile(filepath.Join(p.dir, "shop", "settings.py"))
	check(t, err)
	p.write(t, "shop/settings.py", string(settings)+`
DATABASES["default"].update(CONN_MAX_AGE=None, OPTIONS={"application_name": "shop"})`)
	stop := p.background(t, p.tool(t, "holdfast-mq", "shop.jobs", "--concurrency", "1"))
	succeed(t, p.tool(t, "python", "manage.py", "shell", "-c", djangoDroppedConnections))
	check(t, stop())
	if os.Getenv("SOAK") != "1" {
		return
	}
	p.install(t, "gunicorn[gevent]")
	p.write(t, "shop/urls.py", djangoNativeURLs)
	p.write(t, "site_app.py", "from shop.wsgi import application\nfrom shop.jobs import count\ncount.enqueue()")
	args := []string{"-k", "gevent", "--timeout=0", "--bind=fd://3", "site_app"}
	p.serves(t, "invited", "gunicorn", args...)
	p.write(t, "gunicorn.conf.py", "from gevent import monkey; monkey.patch_all()") // Django needs it with --preload
	p.serves(t, "invited", "gunicorn", append(args, "--preload")...)
}
