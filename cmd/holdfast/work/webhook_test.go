package work

import (
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The values are the test vector of the Standard Webhooks libraries.
func TestSignatureMatchesStandardWebhooks(t *testing.T) {
	const secret, signature = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	t.Setenv(SecretVariable, "whsec_"+secret+"\n"+secret+"\n")
	s, err := loadSigner("")
	if err != nil {
		t.Fatal(err)
	}
	h := http.Header{}
	s.sign(h, "msg_p5jXN8AQM9LWM0D4loKWxJek", time.Unix(1614265330, 0), []byte(`{"test": 2432232314}`))
	if got := h.Get("Webhook-Signature"); got != signature+" "+signature {
		t.Errorf("got %q, want %q for each secret", got, signature)
	}
}

func TestRetryAfter(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"": 10 * time.Second, "soon": 10 * time.Second, "-5": 10 * time.Second, "0": time.Second, "90": 90 * time.Second,
		"99999999999999999999999": jsapi.MaxJobDelay, "Tue, 01 Jan 2030 00:02:00 GMT": 2 * time.Minute,
		"Mon, 01 Jan 2024 00:00:00 GMT": time.Second,
	} {
		if got := retryAfter(value, now); got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}
