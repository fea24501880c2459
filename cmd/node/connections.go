package node

import "go.uber.org/zap"

// readSlack is the factor between the hub's limits and what our client connections read: subject mappings and service
// imports lengthen a message after the hub has checked it.
const readSlack = 4

// exempt returns the function that lifts the hub's client limits from a new connection.
func (h natsHub) exempt(account string, lift func(id uint64) error) func(id uint64) {
	return func(id uint64) {
		if err := lift(id); err != nil {
			h.log.Warn("the limits for clients apply to Holdfast's own connection",
				zap.String("account", account), zap.Error(err))
		}
	}
}
