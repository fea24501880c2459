package jobs

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// LabelsIn returns the labels in the header block of a job or a dead letter.
func LabelsIn(header []byte) jsapi.Labels {
	return jsapi.LabelsOf(HeaderValue(header, jsapi.HdrJobLabels))
}

// InheritLabels returns the header block of a child with the labels of its parent that it does not set itself.
func InheritLabels(header []byte, parent jsapi.Labels) ([]byte, *jsapi.Error) {
	if parent == "" {
		return header, nil
	}
	all, err := parent.With(LabelsIn(header))
	if err != nil {
		return header, jsapi.WithText(jsapi.CodeBadRequest,
			fmt.Sprintf("invalid %s: together with those that the child inherits, %v", jsapi.HdrJobLabels, err))
	}
	return jsapi.HeaderSet(WithoutHeaders(header, jsapi.HdrJobLabels), jsapi.HdrJobLabels, string(all)), nil
}

func checkLabels(h *headers) string {
	if h.labels == nil {
		return ""
	}
	if _, err := jsapi.ParseLabels(h.labels); err != nil {
		return fmt.Sprintf("invalid %s: %v", jsapi.HdrJobLabels, err)
	}
	return ""
}
