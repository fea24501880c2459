package ingress

import (
	"fmt"
	"slices"

	"go.uber.org/zap"
)

// subscribable returns the subjects that can be subscribed, and records the others for UnservedSubjects. A stream has
// such subjects if it was created under higher limits or by an earlier release.
func (st *stream) subscribable(subjects []string) []string {
	srv := st.e.srv
	err := srv.rules.CheckSubjects(subjects...)
	if err == nil {
		srv.unserved.Delete(st)
		return subjects
	}
	text := fmt.Sprintf("stream %q of account %q does not receive on all its subjects: %v; update or delete the stream",
		st.name, st.acct.Name, err)
	if _, known := srv.unserved.Swap(st, text); !known {
		st.e.Log.Warn("skipping a stream subject that cannot be subscribed", zap.String("stream", st.name), zap.Error(err))
	}
	return slices.DeleteFunc(slices.Clone(subjects), func(s string) bool { return srv.rules.CheckSubjects(s) != nil })
}

// UnservedSubjects describes each stream led by this node that has a subject which cannot be subscribed.
func (s *Server) UnservedSubjects() []string {
	var out []string
	s.unserved.Range(func(_, text any) bool {
		out = append(out, fmt.Sprint(text))
		return true
	})
	slices.Sort(out)
	return out
}
