package webhook

import (
	"cmp"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/text/safetext"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// status is what a node shows about its messages. It is safe for concurrent use.
type status struct {
	mu                        sync.Mutex // guards all below
	sending                   bool
	success, failure, since   time.Time
	err, resendErr            string
	waiting                   int
	accepted, failed, dropped uint64
}

// publish sets the messages that wait.
func (s *status) publish(waiting []*statev1.Topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending, s.waiting, s.since = true, len(waiting), time.Time{}
	if len(waiting) > 0 {
		s.since = time.Unix(0, waiting[0].GetMessage().GetTime())
	}
}

// resign notes that another node sends.
func (s *status) resign() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending, s.waiting, s.since, s.resendErr = false, 0, time.Time{}, ""
}

func (s *status) accept(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.success, s.err = now, ""
	s.accepted++
}

func (s *status) fail(now time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failure, s.err = now, safetext.Error(err)
	s.failed++
}

// resent notes how a resend of all alerts ended. It reports whether this is the first failure in a row.
func (s *status) resent(now time.Time, err error) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.resendErr = ""
		return false
	}
	first = s.resendErr == ""
	s.failure, s.resendErr = now, safetext.Error(err)
	s.failed++
	return first
}

func (s *status) drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropped++
}

func (s *status) message(host string) *typesv1.Notifications {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := func(t time.Time) *timestamppb.Timestamp {
		if t.IsZero() {
			return nil
		}
		return timestamppb.New(t)
	}
	return &typesv1.Notifications{
		Receiver: host, Sending: s.sending, LastSuccess: at(s.success), LastFailure: at(s.failure), LastError: cmp.Or(s.err, s.resendErr),
		Waiting: uint32(s.waiting), WaitingSince: at(s.since), Delivered: s.accepted, FailedAttempts: s.failed, Dropped: s.dropped,
	}
}
