package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/admin/console"
)

// withProxyUser adds the user that a trusted proxy names to a request with a valid token. It logs that user's actions,
// except those that the console logs in more detail.
func (s *Server) withProxyUser(r *http.Request) *http.Request {
	names := r.Header.Values(cmp.Or(s.cfg.AdminUserHeader, "X-Forwarded-User"))
	if len(names) == 0 || !s.cfg.IsAdminProxy(r.RemoteAddr) {
		return r
	}
	user := fmt.Sprintf("%.256s", names[len(names)-1]) // a proxy may append its header to the browser's
	if r.Method != http.MethodGet && r.Method != http.MethodHead && !strings.HasPrefix(r.URL.Path, console.APIPrefix) {
		s.log.Info("admin request", zap.String("request", fmt.Sprintf("%s %.256s", r.Method, r.URL.RequestURI())),
			zap.String("user", user), zap.String("client", r.RemoteAddr))
	}
	return r.WithContext(console.WithUser(r.Context(), user))
}
