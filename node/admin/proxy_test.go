package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestSecurityOnlyTheProxyWithATokenNamesAUser(t *testing.T) {
	t.Parallel()
	s := serverWithTokens(t)
	core, logs := observer.New(zap.InfoLevel)
	s.log, s.cfg.AdminProxy, s.cfg.AdminUserHeader = zap.New(core), []string{"192.0.2.7"}, "x-email"
	for _, c := range []struct {
		peer, token string
		status      int
		user        any
	}{
		{"192.0.2.7:1", adminToken, http.StatusBadRequest, "值班"},
		{"192.0.2.7:1", readOnlyToken, http.StatusForbidden, "值班"},
		{"192.0.2.7:1", "", http.StatusUnauthorized, nil},
		{"192.0.2.8:1", adminToken, http.StatusBadRequest, nil},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/remove", http.NoBody)
		r.RemoteAddr, r.Header = c.peer, http.Header{
			"Authorization": {"Bearer " + c.token}, "X-Email": {"from the browser", "值班"}, "X-Forwarded-For": {"192.0.2.7"},
		}
		s.newHandler().ServeHTTP(w, r)
		var user any
		for _, entry := range logs.TakeAll() {
			user = entry.ContextMap()["user"]
		}
		if w.Code != c.status || user != c.user {
			t.Errorf("%+v: status %d, user %v", c, w.Code, user)
		}
	}
}
