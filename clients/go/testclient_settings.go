package holdfast

type settingName struct{ queue, key string }

// memorySettings has the settings of a test client's queues. It enforces no limit of a consumer.
type memorySettings map[settingName]any

// resultLimit returns the most bytes that a plain task may return.
func (s memorySettings) resultLimit(queue string) int {
	if s[settingName{queue, keyLargeResults}] != "false" {
		return testMaxValue
	}
	return alwaysStoredResult
}

// apply stores the settings of a CONFIGURE request.
func (s memorySettings) apply(queue string, request *apiRequest) {
	for key, value := range request.Queue {
		s[settingName{queue, key}] = value
	}
}
