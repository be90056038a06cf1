package transport

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/url"

	"google.golang.org/grpc/metadata"

	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func firstHeader(ctx context.Context, name string) string {
	return cmp.Or(metadata.ValueFromIncomingContext(ctx, name)...)
}

// callSender is what the headers of a call say about the sender of its steps. Both fields are optional.
type callSender struct {
	names   *typesv1.Sender
	process string
}

// senderOf returns the sender that the headers of a call name.
func senderOf(ctx context.Context) callSender {
	read := func(name string) string {
		value := firstHeader(ctx, name)
		if decoded, err := url.PathUnescape(value); err == nil {
			value = decoded
		}
		return provenance.Clean(value, provenance.MaxName)
	}
	service, release, replica := read(protocol.ServiceHeader), read(protocol.ReleaseHeader), read(protocol.ReplicaHeader)
	sender := callSender{process: read(protocol.ProcessHeader)}
	if cmp.Or(service, release, replica) != "" {
		sender.names = &typesv1.Sender{Service: service, Release: release, Replica: replica}
	}
	return sender
}

// addSender gives a sender to the steps of a request that name none.
func addSender(req any, sender callSender) {
	switch r := req.(type) {
	case *spexv1.InitInstanceRequest:
		r.Sender = cmp.Or(r.Sender, sender.names)
	case *spexv1.TransitionRequest:
		if r != nil {
			r.Sender, r.Process = cmp.Or(r.Sender, sender.names), cmp.Or(r.Process, sender.processOf(r))
		}
	case *spexv1.TransitionBatchRequest:
		for _, step := range r.Transitions {
			addSender(step, sender)
		}
		putInTurn(r.Transitions)
	}
}

// processOf returns the process of a step that names none.
func (s callSender) processOf(r *spexv1.TransitionRequest) string {
	switch {
	case provenance.NamesThread(s.process):
		return s.process
	case r.Position != nil: // the call comes from a reader of the source
		return ""
	case r.ExpectedSeq != 0:
		return provenance.Numbered
	}
	return s.process
}

// putInTurn gives one thread to the steps of a batch that have nothing else to order them, since they happened in the order given.
func putInTurn(steps []*spexv1.TransitionRequest) {
	var thread string
	for _, r := range steps {
		hasEvidence := r.GetEventTime() != nil || r.GetPosition() != nil || provenance.NamesThread(r.GetProcess())
		if r == nil || hasEvidence {
			continue
		}
		if thread == "" {
			thread = provenance.InBatch(rand.Text()[:8])
		}
		r.Process = thread
	}
}

// addProvenance completes the steps of a unary request from its headers. The trace of a batch is that of whatever has sent it, and
// not that of its steps.
func addProvenance(ctx context.Context, req any) {
	addSender(req, senderOf(ctx))
	trace := protocol.TraceOfParent(firstHeader(ctx, "traceparent"))
	switch r := req.(type) {
	case *spexv1.InitInstanceRequest:
		r.TraceId = cmp.Or(r.TraceId, trace)
	case *spexv1.TransitionRequest:
		r.TraceId = cmp.Or(r.TraceId, trace)
	}
}
