package jobclient

import (
	"strings"
	"testing"
)

func TestErrorsThatDifferOnlyInValuesFormOneGroup(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("word ", maxComparedBytes)
	want := map[string][]string{
		"550 mailbox * unavailable": {
			"550 mailbox user17 unavailable", "550 mailbox user2034 unavailable", "550 mailbox ada@example.com unavailable",
		},
		"550 mailbox user17 is full":  {"550 mailbox user17 is full", "550 mailbox user17 is full"},
		"dial tcp *: refused after *": {"dial tcp 10.0.0.7:5432: refused after 1.5s", "dial tcp 10.2.0.19:80: refused after 20ms"},
		"order \"*\" is gone.": {
			`order "0f8fad5b-d9cb-469f-a165-70867728950e" is gone.`, `order "deadbeef" is gone.`, `order "ord_9Zx" is gone.`,
		},
		"GET * failed":                   {"GET https://a.example/x failed", "GET http://b.example/?q failed"},
		"用户*不存在":                         {"用户17不存在", "用户204不存在"},
		"用户17已停用":                        {"用户17已停用"},
		"KeyError: 'to'":                 {"KeyError: 'to'"},
		"KeyError: 'from'":               {"KeyError: 'from'"},
		"S3UploadError: x":               {"S3UploadError: x"},
		"S3AccessError: x":               {"S3AccessError: x"},
		"\xff *":                         {"\xff 1", "\xff 2"},
		"":                               {"", ""},
		"* " + long[:maxComparedBytes+1]: {"1 " + long + "a", "1000000 " + long + "b"},
	}
	var groups ErrorGroups
	for _, texts := range want {
		for _, text := range texts {
			if id := groups.Add("nak", text); id != ErrorGroupID("nak", texts[0]) || id == ErrorGroupID("term", text) {
				t.Errorf("%.60q is in the wrong group", text)
			}
		}
	}
	list := groups.List()
	for i, g := range list {
		outOfOrder := i > 0 && g.Count > list[i-1].Count
		if g.Count != len(want[g.Error]) || len(g.ID) != GroupIDLength || outOfOrder {
			t.Errorf("group %d: %+v", i, g)
		}
	}
	if len(list) != len(want) {
		t.Errorf("%d groups, want %d", len(list), len(want))
	}
}
