package clients

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The tutorials' tests run these examples.
func TestWorkflowGuideQuotesItsExamples(t *testing.T) {
	t.Parallel()
	var page []byte
	for _, name := range []string{"workflows.md", "workflow-recipes.md", "workflow-deploys.md", "digests.md"} {
		page = append(page, readPage(t, "docs/guide/"+name)...)
	}
	for language, pattern := range map[string]string{
		"ts": typeScriptExamples + "/workflows*.ts", "python": pythonExamples + "/*workflows.py", "go": goExample + "/workflows/*.go",
	} {
		files, err := filepath.Glob(pattern)
		check(t, err)
		var code []byte
		for _, file := range files {
			text, err := os.ReadFile(file)
			check(t, err)
			code = append(code, text...)
		}
		blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllSubmatch(page, -1)
		if want := bytes.Count(page, []byte("```ts\n")); len(blocks) == 0 || len(blocks) != want {
			t.Errorf("the guide has %d blocks in %s, and %d in TypeScript", len(blocks), language, want)
		}
		for _, block := range blocks {
			if !bytes.Contains(code, block[1]) {
				t.Errorf("%s lacks this block of the guide:\n%s", pattern, block[1])
			}
		}
	}
}
