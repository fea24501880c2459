package hub

import "encoding/json"

// Varz returns the JSON that the embedded server's own monitoring port would serve at /varz.
func (h *Hub) Varz() ([]byte, error) {
	v, err := h.srv.Varz(nil)
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}
