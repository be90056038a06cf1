package shard

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/wire/callctx"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Outcomes receives the outcomes of submitted commands: results[i] is that of the command first+i.
type Outcomes func(first int, results []Applied)

// Submit queues commands in wire form, as ProposeAll does, but does not wait. A command that failed has its error in
// Result.Err, and no Index. If Submit returns an error, it has queued nothing and does not call outcomes.
//
// Deprecated: Use [Group.ProposeAll].
func (g *Group) Submit(caller string, commands [][]byte, outcomes Outcomes) error {
	cmds := make([]*statev1.Command, len(commands))
	for i, data := range commands {
		cmds[i] = &statev1.Command{}
		if err := proto.Unmarshal(data, cmds[i]); err != nil {
			return g.newError(typesv1.Reason_REASON_INVALID_ARGUMENT, true, "command %d cannot be decoded: %v", i, err)
		}
	}
	c, err := g.admit(callctx.WithCaller(context.Background(), caller), cmds)
	if err == nil && len(cmds) > 0 {
		go func() {
			<-c.done // at the latest when the group closes
			outcomes(0, c.results)
		}()
	}
	return err
}
