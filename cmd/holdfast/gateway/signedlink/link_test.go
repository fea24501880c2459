package signedlink

import (
	"cmp"
	"encoding/json"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"
)

func TestTheCommandAndTheVerifierAgreeWithTheSharedVectors(t *testing.T) {
	var vectors []struct {
		Name, Secret, Method, Link string
		Segments                   []string
		Parameters                 map[string]string
		Issued, Expires            int64
	}
	data, err := os.ReadFile("../../../../testenv/cases/links.json")
	if err := cmp.Or(err, json.Unmarshal(data, &vectors)); err != nil || len(vectors) == 0 {
		t.Fatalf("%d vectors: %v", len(vectors), err)
	}
	const base = "https://jobs.example.com/prefix"
	other := strings.Repeat("x", minSecretLength)
	for _, v := range vectors {
		t.Setenv(SecretVariable, v.Secret+"\r\n"+other)
		query := url.Values{}
		for name, value := range v.Parameters {
			query.Set(name, value)
		}
		for i, segment := range v.Segments {
			v.Segments[i] = url.PathEscape(segment)
		}
		command := Command{
			Method: v.Method, URL: base + PathPrefix + strings.Join(v.Segments, "/") + "?" + query.Encode(),
			Expires: time.Duration(v.Expires-v.Issued) * time.Second,
		}
		if link, err := command.makeLink(time.Unix(v.Issued, 0)); link != base+v.Link {
			t.Errorf("%s: got %s, %v", v.Name, link, err)
		}
		secrets := Secrets{other, v.Secret}
		proxied := strings.NewReplacer("%2C", ",", "~", "%7e", "%3A", ":").Replace(v.Link)
		for _, link := range []string{v.Link, proxied} {
			if got, err := secrets.Verify(v.Method, link); err != nil || got.Issued.Unix() != v.Issued || got.Expires.Unix() != v.Expires {
				t.Errorf("%s: got %v, %v", link, got, err)
			}
		}
		changes := []string{strings.ReplaceAll(v.Link, "%2F", "/"), strings.ReplaceAll(v.Link, "%26", "&")}
		for i := range len(v.Link) {
			changes = append(changes, v.Link[:i], v.Link[:i]+v.Link[i+1:], v.Link[:i]+"1"+v.Link[i+1:])
		}
		for _, changed := range changes {
			if _, err := secrets.Verify(v.Method, changed); err == nil && changed != v.Link {
				t.Errorf("accepted %s", changed)
			}
		}
	}
}
