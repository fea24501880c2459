// Package reason gives a stable name to the errors that a client must tell apart from others with the same code.
//
// The name is derived from the description when a reply is written, because a description is all that remains of an error
// that was wrapped, or stored with the outcomes of a coalesced message. If you reword one of these errors, change its rule
// here, and keep the phrase that released libraries match. TestErrorsKeepTheirReasonsAndPhrases checks both.
//
// Only Holdfast's own requests get a reason. A stock client may fail on an unknown field in an error, as nats.py does.
package reason
