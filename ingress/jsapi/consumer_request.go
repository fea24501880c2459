package jsapi

import "strings"

// CheckConsumerRequest checks that the subject r and the body req of a consumer create call agree. It sets req.Config.Name
// to the name in the subject, if that has one. If the name is still empty, the server must generate one.
func CheckConsumerRequest(r Request, req *CreateConsumerRequest) *Error {
	name := r.Consumer
	legacyEphemeral := r.Verb == VerbConsumerCreate && name == ""
	if legacyEphemeral {
		name = req.Config.Name
	}
	if r.Stream != req.Stream {
		return NewError(CodeStreamMismatch)
	}
	if strings.ContainsAny(name, `\/`) {
		return NewError(CodeConsumerNameContainsPathSeparators)
	}
	switch durable := req.Config.Durable; {
	case r.Verb == VerbConsumerDurableCreate && durable == "":
		return NewError(CodeConsumerDurableNameNotSet)
	case legacyEphemeral && durable != "":
		return NewError(CodeConsumerEphemeralWithDurableName)
	case durable != "" && durable != name:
		return NewError(CodeConsumerDurableNameNotMatchSubject)
	}
	req.Config.Name = name
	if r.Rest != "" && len(req.Config.FilterSubjects) != 0 {
		return NewError(CodeConsumerMultipleFiltersNotAllowed)
	}
	if r.Rest != "" && req.Config.FilterSubject != r.Rest {
		return NewError(CodeConsumerCreateFilterSubjectMismatch)
	}
	return nil
}

// CheckDurableLen returns error 10102 if a new consumer's durable name is too long. JetStream checks this after the checks
// against the stream's other consumers.
func CheckDurableLen(cfg *ConsumerConfig) *Error {
	if len(cfg.Durable) > MaxNameLen {
		return NewError(CodeConsumerNameTooLong, MaxNameLen)
	}
	return nil
}
