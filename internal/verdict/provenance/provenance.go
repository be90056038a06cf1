// Package provenance says where a step came from: its sender, its transaction and its trace.
//
// These values only describe a step. So a value that is too long is cut, and never makes Spex refuse the step.
package provenance

import (
	"cmp"
	"strings"
	"unicode/utf8"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// MaxName bounds the bytes of a service, a release, a replica, and the id of a trace or a transaction.
	MaxName = 128
	// MaxChanges bounds the bytes of the changes of a transaction.
	MaxChanges = 256
)

// Typed is the process of the steps that a person reports with a command as they happen. All such commands count as one process, since
// the shard's clock dates all their steps.
const Typed = "__typed__"

// beforeThread stands between the name of a process and that of its thread, as in "3f9a61c2#17". A thread is whatever takes its steps one
// after the other, such as a goroutine or a task.
const beforeThread = "#"

// inTurn begins the name of a thread that Spex gives to steps whose requests state their order. Such steps may have different senders.
const inTurn = beforeThread + "__"

// Numbered is the process of the steps that name their own sequence numbers, and no process.
const Numbered = inTurn + "numbered"

// InBatch returns the process of the steps that only their order in one batch puts in turn.
func InBatch(batch string) string { return inTurn + batch }

// InThread returns the value of the field Process for one thread of a process.
func InThread(process, thread string) string { return process + beforeThread + thread }

// NamesThread reports whether a value of the field Process names a single thread. A person who types commands counts as one.
func NamesThread(process string) bool {
	return process == Typed || strings.Contains(process, beforeThread)
}

// WithoutThread returns a value of the field Process without the name of its thread.
func WithoutThread(process string) string {
	process, _, _ = strings.Cut(process, beforeThread)
	return process
}

// separator stands between the fields of a Stamp.
const separator byte = 0

// beforeProcess stands between the replica and the process in a Stamp that names a process.
const beforeProcess = "\x01"

// Stamp has the provenance of a step in one string, so that a step needs a single allocation for it. It is empty if nothing is known.
// Logs and snapshots have this form: service, release, replica, changes, transaction and trace, with a zero byte between them.
// From feature level 11 on, the byte 1 and a process may follow the replica. The methods take any string.
type Stamp string

// Fields has the values of a Stamp.
type Fields struct {
	Service, Release, Replica, Changes, Transaction, Trace string
	// Process tells apart the processes of one replica, and may name a thread (InThread). It is evidence of order, and is not shown.
	Process string
}

// Of returns the stamp for the fields of a request.
func Of(sender *typesv1.Sender, trace string, tx *typesv1.Transaction) Stamp {
	return OfProcess(sender, "", trace, tx)
}

// OfProcess returns the stamp for the fields of a request that may also name the sender's process. sender and tx may be nil.
func OfProcess(sender *typesv1.Sender, process, trace string, tx *typesv1.Transaction) Stamp {
	if sender == nil && tx == nil && cmp.Or(process, trace) == "" {
		return ""
	}
	return Fields{
		Service: Clean(sender.GetService(), MaxName), Release: Clean(sender.GetRelease(), MaxName), Replica: Clean(sender.GetReplica(), MaxName),
		Changes: Clean(tx.GetChanges(), MaxChanges), Transaction: Clean(tx.GetId(), MaxName), Trace: Clean(trace, MaxName),
		Process: Clean(process, MaxName),
	}.stamp()
}

func (f Fields) stamp() Stamp {
	if f == (Fields{}) {
		return ""
	}
	b := make([]byte, 0, 2*MaxName) // appending takes a third of the time that joining takes
	b = append(append(b, f.Service...), separator)
	b = append(append(b, f.Release...), separator)
	b = append(b, f.Replica...)
	if f.Process != "" {
		b = append(append(b, beforeProcess...), f.Process...)
	}
	b = append(append(b, separator), f.Changes...)
	b = append(append(b, separator), f.Transaction...)
	return Stamp(append(append(b, separator), f.Trace...))
}

// Clean returns up to limit bytes of a text, as UTF-8 with a space in place of each control character.
func Clean(text string, limit int) string {
	if !spec.IsPrintableASCII(text) {
		text = strings.Map(withoutControl, text)
	}
	if len(text) <= limit {
		return text
	}
	for !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

func withoutControl(r rune) rune {
	if r < ' ' || r >= 0x7f && r < 0xa0 {
		return ' '
	}
	return r
}

// firstField splits a stamp, or the rest of one, after its first field. Each step is split several times, and strings.Cut takes longer.
func firstField(fields string) (first, rest string) {
	end := strings.IndexByte(fields, separator)
	if end < 0 {
		return fields, ""
	}
	return fields[:end], fields[end+1:]
}

// Fields returns the values of a stamp.
func (s Stamp) Fields() (f Fields) {
	rest := string(s)
	f.Service, rest = firstField(rest)
	f.Release, rest = firstField(rest)
	f.Replica, rest = firstField(rest)
	f.Replica, f.Process, _ = strings.Cut(f.Replica, beforeProcess)
	f.Changes, rest = firstField(rest)
	f.Transaction, f.Trace = firstField(rest)
	return f
}

// Sender returns the service, release and replica that took the step, or nil if the stamp names none of them.
func (s Stamp) Sender() *typesv1.Sender {
	f := s.Fields()
	if cmp.Or(f.Service, f.Release, f.Replica) == "" {
		return nil
	}
	return &typesv1.Sender{Service: f.Service, Release: f.Release, Replica: f.Replica}
}

// IsTyped reports whether the process of the step is Typed.
func (s Stamp) IsTyped() bool {
	_, replica := s.sender()
	return strings.HasSuffix(replica, beforeProcess+Typed)
}

// SameService reports whether two steps name one service.
func (s Stamp) SameService(other Stamp) bool {
	service, _ := s.sender()
	otherService, _ := other.sender()
	return service != "" && service == otherService
}

// OtherSender reports whether two steps name different services, or different replicas.
func (s Stamp) OtherSender(other Stamp) bool {
	a, b := s.Fields(), other.Fields()
	differ := func(x, y string) bool { return x != "" && y != "" && x != y }
	return differ(a.Service, b.Service) || differ(a.Replica, b.Replica)
}

// SameThread reports whether two steps name one thread of one sender, or have one that Spex has given them.
func (s Stamp) SameThread(other Stamp) bool {
	service, replica := s.sender()
	otherService, otherReplica := other.sender()
	_, process, _ := strings.Cut(replica, beforeProcess)
	if strings.HasPrefix(process, inTurn) {
		_, otherProcess, _ := strings.Cut(otherReplica, beforeProcess)
		return process == otherProcess
	}
	return service == otherService && replica == otherReplica && NamesThread(process)
}

// SameProcess reports whether two steps name one process of one sender, whatever their threads.
func (s Stamp) SameProcess(other Stamp) bool {
	a, b := s.Fields(), other.Fields()
	process := WithoutThread(a.Process)
	return a.Service == b.Service && a.Replica == b.Replica && process != "" && process == WithoutThread(b.Process)
}

// Indistinct reports whether nothing tells the senders of two steps apart. Below feature.Threads, that counts as one thread.
func (s Stamp) Indistinct(other Stamp) bool {
	service, replica := s.sender()
	otherService, otherReplica := other.sender()
	if service != otherService || replica == otherReplica {
		return service == otherService
	}
	replica, process, _ := strings.Cut(replica, beforeProcess)
	otherReplica, otherProcess, _ := strings.Cut(otherReplica, beforeProcess)
	return replica == otherReplica && (process == "" || otherProcess == "")
}

// sender returns the service, and the replica with its process. It reads no more of the stamp than that.
func (s Stamp) sender() (service, replica string) {
	service, rest := firstField(string(s))
	_, rest = firstField(rest)
	replica, _ = firstField(rest)
	return service, replica
}

// Transaction returns the id and the changes of the step's transaction, or nil if the stamp names neither.
func (s Stamp) Transaction() *typesv1.Transaction {
	f := s.Fields()
	if cmp.Or(f.Transaction, f.Changes) == "" {
		return nil
	}
	return &typesv1.Transaction{Id: f.Transaction, Changes: f.Changes}
}

// Or returns s, completed with the sender, the transaction and the trace of other wherever s has none.
func (s Stamp) Or(other Stamp) Stamp {
	f, o := s.Fields(), other.Fields()
	if s.Sender() == nil {
		f.Service, f.Release, f.Replica = o.Service, o.Release, o.Replica
	}
	if s.Transaction() == nil {
		f.Transaction, f.Changes = o.Transaction, o.Changes
	}
	f.Trace = cmp.Or(f.Trace, o.Trace)
	return f.stamp()
}

// Release is a release together with its service, in the form of the first two fields of a Stamp.
type Release string

// Release returns the service and the release that took the step, or "" if the stamp names no release. The result shares the memory of the
// stamp.
func (s Stamp) Release() Release {
	service, rest := firstField(string(s))
	name, _ := firstField(rest)
	if name == "" {
		return ""
	}
	return Release(s[:len(service)+1+len(name)])
}

// Service returns the service of a release, which may be empty.
func (r Release) Service() string { return Stamp(r).Fields().Service }

// Name returns the release without its service.
func (r Release) Name() string { return Stamp(r).Fields().Release }
