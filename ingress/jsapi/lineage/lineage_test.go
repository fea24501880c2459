package lineage

import (
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAnEarlierIDCoversOnlyTheJobsOfTheBackup(t *testing.T) {
	t.Parallel()
	rewind := func(l Lineage, at int64, last uint64) Lineage {
		return Lineage{l.Created, &Rewind{At: time.Unix(at, 0), LastSeq: last, Earlier: l.Rewind}}
	}
	first, namesake := Lineage{Created: time.Unix(1, 0)}, Lineage{Created: time.Unix(1, 1)}
	second, sibling := rewind(first, 2, 10), rewind(first, 3, 10)
	current := rewind(second, 4, 20)
	for origin, want := range map[string]jsapi.ErrCode{
		first.ID() + " 10":   0,
		first.ID() + " 11":   jsapi.CodeNoMessageFound,
		second.ID() + " 20":  0,
		second.ID() + " 21":  jsapi.CodeNoMessageFound,
		current.ID() + " 21": 0,
		sibling.ID() + " 11": jsapi.CodeNoMessageFound,
		namesake.ID() + " 1": jsapi.CodeNoMessageFound,
		current.ID():         jsapi.CodeBadRequest,
	} {
		err := current.Check([]byte("NATS/1.0\r\n" + Header + ": " + origin + "\r\n\r\n"))
		if (err == nil) != (want == 0) || (err != nil && err.ErrCode != want) {
			t.Errorf("%s: got %v, want the code %d", origin, err, want)
		}
	}
}
