package holdfast

import (
	"reflect"
	"testing"
	"time"
)

func TestAnAskDescribesItsAnswer(t *testing.T) {
	t.Parallel()
	type signed struct{ By string }
	type chain struct{ Next *chain }
	type decision struct {
		signed
		OK     bool      `json:"ok"`
		Amount *float64  `json:"amount,omitempty"`
		Tags   []string  `json:"tags"`
		At     time.Time `json:"at"`
		Secret string    `json:"-"`
	}
	for answer, want := range map[reflect.Type]string{
		reflect.TypeFor[bool]():     "",
		reflect.TypeFor[any]():      "",
		reflect.TypeFor[decision](): `{"By": string, "ok": boolean, "amount": number | null, "tags": [string], "at": Time}`,
		reflect.TypeFor[chain]():    `{"Next": {"Next": {"Next": object | null} | null} | null}`,
	} {
		if got := answerShape(answer); got != want {
			t.Errorf("the shape of %v is %s, want %s", answer, got, want)
		}
	}
}
