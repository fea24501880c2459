package history

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// LimitWarning returns a text for operators if a loaded history stream reaches its limit of records or bytes well before
// its max_age, and otherwise "". For example, a history of 30 days that is half full after one day will hold two days.
func LimitWarning(st *leader.Stream) string {
	cfg, state := st.Config(), st.Plan().State()
	filled, limit, flag := 0.0, "", ""
	if cfg.MaxMsgs > 0 {
		filled = float64(state.Messages) / float64(cfg.MaxMsgs)
		limit, flag = fmt.Sprintf("%d records", cfg.MaxMsgs), "--history-max-msgs"
	}
	if cfg.MaxBytes > 0 && float64(state.Bytes) > filled*float64(cfg.MaxBytes) {
		filled = float64(state.Bytes) / float64(cfg.MaxBytes)
		limit, flag = fmt.Sprintf("%d bytes", cfg.MaxBytes), "--history-max-bytes"
	}
	if cfg.MaxAge <= 0 || filled < 0.5 { // below that, one burst of jobs would look like a high rate
		return ""
	}
	kept := time.Duration(float64(st.Group.Clock.Now()-state.FirstTime) / filled)
	if kept >= cfg.MaxAge/10*9 {
		return ""
	}
	return fmt.Sprintf("At the present rate, the history's limit of %s removes a record and its result after "+
		`about %v, although its max age is %v. Raise the limit with "holdfast queue edit %s %s".`,
		limit, max(kept.Round(time.Second), time.Second), cfg.MaxAge, cfg.HistoryFor(), flag)
}
