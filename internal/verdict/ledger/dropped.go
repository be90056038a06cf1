package ledger

import (
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// These are reasons for DroppedKey that no response has as its effect.
const (
	orderUnknown typesv1.Effect = 200 + iota
	// TooLate is the reason for the step of a program that cannot take its place. Unlike a source, a program cannot be read again.
	TooLate
	// DataDiffers is the reason for the data of a program's step, if a source has told of the same step with other values.
	DataDiffers
)

// DroppedKey returns the key of the steps of a specification that were dropped for one reason. They are unchecked, of no rule and
// no version.
func DroppedKey(namespace, spec string, why typesv1.Effect) Key {
	return Key{Namespace: namespace, Spec: spec, Kind: Unchecked, Reason: int32(why)}
}

// Dropped returns why the steps of a key were dropped, and false if it is about something else.
func (k Key) Dropped() (why typesv1.Effect, ok bool) {
	return typesv1.Effect(k.Reason), k.Kind == Unchecked && k.Rule == "" && k.Version == 0
}

// Drop counts a step that was dropped at a time. example may be nil.
func (l Ledger) Drop(k Key, at int64, example *statev1.ReportRecord) {
	e := Entry{Key: k, Count: 1, Last: at}
	if example != nil {
		e.Recent = append(e.Recent, example)
	}
	l.Add(e)
}

// Mend counts dropped steps as withdrawn, since they are read again.
func (l Ledger) Mend(k Key, steps uint64) {
	if steps > 0 {
		l.Add(Entry{Key: k, Withdrawn: steps})
	}
}

// OrderUnknownKey returns the key of the instances of a specification that are not checked, since the order of their steps is
// unknown. Drop counts them, and Mend those whose order has become known.
func OrderUnknownKey(namespace, spec string) Key { return DroppedKey(namespace, spec, orderUnknown) }
