package eventlog

import (
	"fmt"
	"strings"
	"testing"
)

func TestOldAndNewStates(t *testing.T) {
	alone := func(from, to string) string {
		return "order_id," + from + "," + to + "\n1,NULL,new\n1,new,paid\n2,paid,sent\n"
	}
	const history = "1: new new:paid\n2: paid:sent\n"
	const steps = "order_id,event,status_before,status_after\n1,pay,new,paid\n"
	checkExports(t, []export{
		{"old and new", alone("old_status", "new_status"), Options{}, history, ""},
		{"capitals within", alone("fromState", "toState"), Options{}, history, ""},
		{"previous", alone("previous_order_status", "order_status"), Options{}, history, ""},
		{"behind", alone("stage_from", "stage_to"), Options{}, history, ""},
		{"German", alone("Alter Status", "Neuer Status"), Options{}, history, ""},
		{"values, of which one is named", alone("OldValue", "NewValue"), Options{Columns: Columns{State: "NewValue"}}, history, ""},
		{"the old one is named", alone("OldValue", "NewValue"), Options{Columns: Columns{FromState: "OldValue"}}, history, ""},
		{"both are named", alone("x", "y"), Options{Columns: Columns{FromState: "x", State: "y"}}, history, ""},
		{"the old one is not wanted", alone("old_status", "new_status"), Options{Columns: Columns{FromState: NoColumn}}, "1: new paid\n2: sent\n", ""},
		{"two old ones", "order_id,old_status,prev_status,status\n1,new,new,paid\n", Options{}, "1: paid\n", `both "old_status" and "prev_status" may hold the old state`},
		{"values say nothing", alone("OldValue", "NewValue"), Options{}, refused, "for the activity"},
		{"changes in JSON", `{"before":null,"after":{"order_id":1,"state":"new"}}` + "\n" + `{"before":{"state":"new"},"after":{"order_id":1,"state":"paid"}}`, Options{}, "1: new new:paid\n", ""},
		{"beside an activity", steps, Options{}, "1: pay\n", ""},
		{"beside an activity, named", steps, Options{Columns: Columns{State: "status_after"}}, "1: new:pay>paid\n", ""},
		{"beside a plain status", "order_id,status,from_status,to_status\n1,open,new,paid\n", Options{}, "1: open\n", ""},
		{"beside a plain status, named", "order_id,status,from_status,to_status\n1,open,new,paid\n", Options{Columns: Columns{State: "to_status"}}, "1: new:paid\n", ""},
		{"a reserved name", alone("old_status", "new_status") + "2,__internal__,new\n", Options{}, refused, "export:5: cannot be a state"},
		{"XES", xes(traceOf("1", named("concept:name pay", "a new", "b paid"))), Options{Columns: Columns{FromState: "a", State: "b"}}, "1: new:pay>paid\n", "no step has a time"},
	})
}

// A caller may choose the column of the state once the log is open.
func TestReadStates(t *testing.T) {
	l, err := New(strings.NewReader("order_id,event,from_status,to_status,city\n1,order,-,new,Rome\n1,pay,new,paid,Rome\n(2 rows)\n"), "l.csv", Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprintf("%q %q %q", l.StateColumns(), l.Sample("from_status"), l.Sample("none")), `["to_status"] ["" "new"] []`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if err := l.ReadStates("state"); err == nil {
		t.Error("a column that is missing was taken")
	}
	if err := l.ReadStates("to_status"); err != nil || l.Columns().StatesAlone() {
		t.Fatal(err, l.Columns())
	}
	if got, err := render(l); err != nil || got != "1: order>new@2 new:pay>paid@3\n" {
		t.Errorf("got %v, %s", err, got)
	}
}

func TestReadStatesSaysThatSeveralOldStatesFit(t *testing.T) {
	l, err := New(strings.NewReader("order_id,event,old_status,prev_status,status\n1,pay,new,new,paid\n"), "l.csv", Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := l.ReadStates("status"); err != nil {
		t.Fatal(err)
	}
	if notes := fmt.Sprint(l.Notes()); strings.Count(notes, "may hold the old state") != 1 {
		t.Errorf("the notes are %s", notes)
	}
}

// Cases that began before the export add no transition from the initial state.
func TestDiscoverWithOldStates(t *testing.T) {
	l, err := New(strings.NewReader("order_id,old_state,new_state\n1,paid,sent\n2,new,paid\n3,new,lost\n"), "l.csv", Options{})
	if err != nil {
		t.Fatal(err)
	}
	s, _, err := Discover("order", l.Cases())
	if err != nil {
		t.Fatal(err)
	}
	got := s.InitialState
	for _, tr := range s.Transitions {
		got += " " + tr.From + ">" + tr.To
	}
	if want := "new paid>sent new>paid new>lost"; got != want || !l.Columns().StatesAlone() {
		t.Errorf("got %s, want %s; columns %+v", got, want, l.Columns())
	}
}
