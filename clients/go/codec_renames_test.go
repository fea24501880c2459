package holdfast

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestRenamedFieldPutsItsJobOffUntilItHasItsOldName(t *testing.T) {
	type before struct{ Amount int }
	type renamed struct{ Cents int }
	type tagged struct {
		Cents int `json:"amount"`
	}
	withFlow(t, func(t *testing.T, f *flow) {
		f.deploy(quoteAndPay(before{500}))
		f.advance(time.Second)
		equal(t, f.Signal(t.Context(), "go", true), nil)
		f.deploy(quoteAndPay(renamed{1}))
		f.advance(time.Hour)
		equal(t, f.info().HeldBy, "unreadable")
		equal(t, f.log.logged("if the field was renamed"), 1)
		f.deploy(quoteAndPay(tagged{1}))
		equal(t, f.finish(), "{500}")
	})
}

func quoteAndPay[T any](quote T) flowHandler {
	return func(ctx context.Context, job *Job, _ int) (any, error) {
		saved, err := Step(ctx, job, "quote", func() (T, error) { return quote, nil })
		if err == nil {
			_, _, err = WaitFor[bool](ctx, job, "go", Forever)
		}
		return fmt.Sprint(saved), err
	}
}

// migrated reads its old form by itself.
type migrated struct{ Cents int }

func (*migrated) UnmarshalJSON([]byte) error { return nil }

func TestOnlyAnUnknownFieldBesideAMissingOneIsARename(t *testing.T) {
	type Line struct{ Cents int }
	type Node struct {
		*Node
		Line
	}
	type optional struct {
		*Line

		Pointer *int
		Empty   int `json:",omitempty"`
		Zero    int `json:"zero,omitzero"`
		Skipped int `json:"-"`
	}
	const old = `{"Amount":5}`
	for name, err := range map[string]error{
		"an added field":       checkRenames[struct{ Amount, Tax int }]([]byte(old)),
		"a removed field":      checkRenames[Line]([]byte(`{"Amount":5,"cents":1}`)),
		"optional fields":      checkRenames[optional]([]byte(old)),
		"a decoder of its own": checkRenames[struct{ Quote migrated }]([]byte(`{"Gone":1,"Quote":` + old + `}`)),
		"different objects":    checkRenames[struct{ Line *Line }]([]byte(`{"Gone":1,"Line":{}}`)),
		"plain JSON":           checkRenames[map[string]any]([]byte(old)),
		"a shadowed field":     checkRenames[struct{ Node }]([]byte(`{"Gone":1,"Cents":1}`)),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, err := range map[string]error{
		"a pointer":          checkRenames[*Line]([]byte(old)),
		"a list in a map":    checkRenames[map[string][]Line]([]byte(`{"a":[` + old + `]}`)),
		"a nested struct":    checkRenames[struct{ First *Line }]([]byte(`{"First":` + old + `}`)),
		"an embedded struct": checkRenames[Node]([]byte(old)),
	} {
		if !strings.Contains(fmt.Sprint(err), `the unknown field "Amount" and lacks "Cents"`) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
