package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// writingObserver writes down what it learns.
type writingObserver struct{ strings.Builder }

func (o *writingObserver) BeginEntry()           { o.WriteString("entry, ") }
func (o *writingObserver) BeginCommands()        { o.WriteString("commands, ") }
func (o *writingObserver) EndEntry(index uint64) { fmt.Fprint(o, "end ", index) }

func (o *writingObserver) EndCommand(_ *statev1.Command, spec string, steps uint64) {
	fmt.Fprintf(o, "%q %d, ", spec, steps)
}

func TestAnObserverLearnsTheSpecificationOfEachCommand(t *testing.T) {
	l, s := newOrders(t, sealed, model.Init("new"), payStep)
	var seen writingObserver
	Observe(s, &seen)
	pay := stepCommand(key1, "pay", "paid", &statev1.Step{})
	l.Entry(pay, initCommand(key1, &statev1.InitInstance{Spec: "order", SpecVersion: 1}), pay)
	if want := fmt.Sprint(`entry, commands, "" 0, "order" 1, "order" 2, end `, l.Index); seen.String() != want {
		t.Errorf("got %s, want %s", seen.String(), want)
	}
}
