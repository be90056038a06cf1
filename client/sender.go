package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/petermattis/goid"

	"github.com/spexio/spex/internal/verdict/provenance"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Sender names the program that takes steps: its service, its release and its replica.
type Sender = typesv1.Sender

// SenderFromEnvironment returns the sender that the variables of OpenTelemetry describe. It is never nil.
//
// The service is OTEL_SERVICE_NAME, or else service.name in OTEL_RESOURCE_ATTRIBUTES. The release is service.version. The replica is
// service.instance.id, k8s.pod.name or host.name.
func SenderFromEnvironment() *Sender {
	attributes := map[string]string{}
	for pair := range strings.SplitSeq(os.Getenv("OTEL_RESOURCE_ATTRIBUTES"), ",") {
		name, value, _ := strings.Cut(pair, "=")
		value = strings.TrimSpace(value)
		if decoded, err := url.PathUnescape(value); err == nil {
			value = decoded
		}
		attributes[strings.TrimSpace(name)] = value
	}
	return &Sender{
		Service: cmp.Or(os.Getenv("OTEL_SERVICE_NAME"), attributes["service.name"]),
		Release: attributes["service.version"],
		Replica: cmp.Or(attributes["service.instance.id"], attributes["k8s.pod.name"], attributes["host.name"]),
	}
}

// thisProcess is random, since process ids repeat in containers.
var thisProcess = rand.Text()[:8]

// processHeader names the process in each call.
type processHeader map[string]string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (h processHeader) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return h, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (processHeader) RequireTransportSecurity() bool { return false }

// cleaned returns a copy of a sender that can be sent, or nil if it names nothing.
func cleaned(s *Sender) *Sender { return provenance.Of(s, "", nil).Sender() }

// stamper tells where the steps of a manager come from.
type stamper struct {
	// sender is nil if there is none. All requests share it.
	sender  *Sender
	traceID func(context.Context) string
	// sharedThread is set if the header of each call names one thread for all its steps.
	sharedThread bool
}

func newStamper(sender *Sender, traceID func(context.Context) string) stamper {
	sender = cleaned(cmp.Or(sender, SenderFromEnvironment()))
	if sender != nil && sender.Replica == "" {
		sender.Replica, _ = os.Hostname() // without a name, the steps have no replica
	}
	return stamper{sender: sender, traceID: traceID}
}

// stamp gives a call the sender, the thread and the trace that it lacks, and returns it. It must run on the goroutine of the caller.
func (s stamper) stamp(ctx context.Context, c stepCall) stepCall {
	if c.step != nil {
		s.addThread(c.step)
	}
	return s.addOrigin(ctx, c)
}

// addThread names the calling goroutine as the thread that took a step, unless the step shows that it only passes through this program.
func (s stamper) addThread(step *spexv1.TransitionRequest) {
	isPassedOn := step.Sender != nil || step.Position != nil || step.Reading != nil
	if step.Process == "" && !isPassedOn && !s.sharedThread {
		step.Process = provenance.InThread(thisProcess, strconv.FormatInt(goid.Get(), 36))
	}
}

// addOrigin gives a call the sender and the trace that it lacks, and returns it.
func (s stamper) addOrigin(ctx context.Context, c stepCall) stepCall {
	sender, trace := c.provenance()
	*sender = cmp.Or(*sender, s.sender)
	if *trace == "" && s.traceID != nil {
		*trace = provenance.Clean(s.traceID(ctx), provenance.MaxName)
	}
	return c
}

// provenance returns the fields of a call for its sender and its trace.
func (c stepCall) provenance() (**Sender, *string) {
	if c.init != nil {
		return &c.init.Sender, &c.init.TraceId
	}
	return &c.step.Sender, &c.step.TraceId
}

type stepOrInitOption func(*stepCall)

func (f stepOrInitOption) applyInit(c *stepCall) { f(c) }
func (f stepOrInitOption) applyStep(c *stepCall) { f(c) }

// WithSender names the program that took the step, in place of Options.Sender. It is for a program that reports the steps of others.
// Spex then does not take two steps of one goroutine for steps in turn.
func WithSender(s *Sender) StepOrInitOption {
	s = cmp.Or(cleaned(s), &Sender{})
	return stepOrInitOption(func(c *stepCall) {
		sender, _ := c.provenance()
		*sender = s
	})
}

// WithTraceID names the trace of the step, in place of Options.TraceID.
func WithTraceID(id string) StepOrInitOption {
	return stepOrInitOption(func(c *stepCall) {
		_, trace := c.provenance()
		*trace = provenance.Clean(id, provenance.MaxName)
	})
}
