package plan

// consumersPerMessage is how many consumers can be notified of a message in the time it takes to plan one.
const consumersPerMessage = 32

// SetFanout sets how many consumers are notified of each message that is stored or removed. Envelopes and steps then
// hold fewer messages, so that applying one takes no longer than without consumers.
func (s *Stream) SetFanout(consumers int) { s.fanout = consumers }

// messageWeight returns how much one message counts against Config.MaxMessages.
func (s *Stream) messageWeight() int { return 1 + s.fanout/consumersPerMessage }

// StepLimit returns how many messages one step of a background task may remove, at most limit.
func (s *Stream) StepLimit(limit uint64) uint64 {
	return min(limit, uint64(max(DefaultMaxMessages/s.messageWeight(), 1)))
}
