package operate

import "testing"

func TestAdminAddressTakesHostsPortsAndURLs(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"8223": "http://127.0.0.1:8223", ":8223": "http://127.0.0.1:8223", "0.0.0.0:8223": "http://127.0.0.1:8223",
		"n1": "http://n1", "::1": "http://[::1]", "[::1]:2": "http://[::1]:2", "HTTP://n1:1/": "http://n1:1",
		"https://proxy/queue": "https://proxy/queue", "nats://n1:4222": "", "n1:99999": "", "": "",
	} {
		if got, err := adminURL(text); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestSecurityRedirectToAnotherNodeKeepsTLS(t *testing.T) {
	t.Parallel()
	f := Flags{Admin: "https://a.example:8222"}
	if got, err := f.baseURL("b.example:8222"); got != "https://b.example:8222" {
		t.Errorf("%q, %v", got, err)
	}
}
