package scenarios_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestTheHarnessSetsEveryCallback(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		var unset []string
		for field, value := range reflect.ValueOf(n.Defaults()).Fields() {
			isCallback := value.Kind() == reflect.Func || value.Kind() == reflect.Interface
			if isCallback && value.IsNil() {
				unset = append(unset, field.Name)
			}
		}
		if want := []string{"Layout", "Full", "GroupFull"}; !slices.Equal(unset, want) {
			t.Errorf("ingresstest.Node.Defaults leaves out %v, want only %v", unset, want)
		}
	})
}

// A program that embeds a Server need not set any callback.
func TestAServerWithoutCallbacksStoresAndDelivers(t *testing.T) {
	t.Parallel()
	inBareWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"max_age": 1e12})
		n.CreateConsumer("C", nil)
		n.WantAck(n.Publish("s.a", "", "x"), `{"stream":"S","seq":1}`)
		n.FailOver()
		got := n.Deliveries(n.Pull("C", "1"))
		if len(got) != 1 {
			t.Fatalf("deliveries %+v, want one", got)
		}
		n.Ack(got[0].Reply, "+ACK")
		if info := n.ConsumerInfo("C"); info.AckFloor.Stream != 1 {
			t.Errorf("after the ack: %+v", info)
		}
		if info := must[jsapi.AccountInfoResponse](n, "INFO", nil); info.Streams != 1 {
			t.Errorf("account info: %+v", info)
		}
	})
}
