package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// lacksInterest reports whether the stream has interest retention and no consumer needs the message. Such a message uses up
// a sequence and its ID, but takes no space.
func (o *Op) lacksInterest(s *plan.Stream) bool {
	t := o.target
	return t.Config.Retention == jsapi.InterestPolicy && t.Needed != nil && !t.Needed(s.NextSeq(), o.subject)
}
