package holdfast

import (
	"os"
	"testing"
)

func TestNilPointerErrorHasNoHold(t *testing.T) {
	t.Parallel()
	if hold, found := findHold((*os.PathError)(nil)); found {
		t.Errorf("found the hold %q", hold.header)
	}
}
