package kafka

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// permission finds out whether the brokers let a session read, even if its topics are quiet. The client hides a fetch without records.
// But it asks a broker again only after the session has seen a refusal, which ends the session. The zero value is ready.
type permission struct {
	// granted is set by a record, or by a broker's second answer.
	granted atomic.Bool
	// answered has the ids of the brokers that have answered a fetch.
	answered sync.Map
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (p *permission) OnBrokerRead(broker kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key != kmsg.Fetch.Int16() || err != nil {
		return
	}
	if _, again := p.answered.LoadOrStore(broker.NodeID, true); again {
		p.granted.Store(true)
	}
}
