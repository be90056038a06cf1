package fsm

import (
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
)

// A step of a rental arrives at about t=10m, a millisecond after the one before it.

func TestAStepWithoutATimeIsOrderedByItsArrival(t *testing.T) {
	const paid = "begin; pay t=5s; "
	playRentals(t, feature.ArrivalTimes, []rentalCase{
		{"it overtakes correct steps", "rental", paid + "close; lend t=9m by=b; return t=9m10s by=b", "", "lend"},
		{"it needs the delayed step", "rental", "begin; close; pay t=9m by=b", "", "(lacks) (excused)"},
		{"the delayed step makes it a fault", "rental", paid + "lend; close t=9m by=b", "lend", "close"},
		{"the delayed step is a fault", "rental", "begin; pay; lend t=9m by=b", "lend pay", "-"},
		{"a learned model", "sealed", paid + "close; lend t=9m by=b", "(lacks)", "lend"},
		{"the wrong order in one thread", "rental", paid + "close; lend", "lend", "lend"},
		{"two threads", "rental", "begin; close; pay thread=2", "(order)", "close pay"},
		{"two unnamed senders", "rental", "begin; close thread=none; pay thread=none", "(order)", "close pay"},
		{"two threads, minutes apart", "rental", "begin; close; minutes_later; pay thread=2", "close pay", "close pay"},
		{"after a race", "rental", paid + "close t=10s by=a; lend t=10.01s by=b; return t=10.02s by=b; charge n=1", "(order)", ""},
		{"after a clock that is ahead", "rental", "begin; pay t=10m30s by=a; close; minutes_later; lend", "lend", "lend"},
		{"versions mend the order", "rental", "begin; close v=3; minutes_later; pay v=2", "", "close pay"},
		{"versions prove a fault", "rental", "begin; pay v=3; close v=2 thread=2", "close pay", "-"},
		{"a retry keeps its place", "rental", "begin; pay id=1; close; minutes_later; pay id=1", "", "-"},
		{"a held step keeps its arrival", "rental", paid + "return after=1; minutes_later; close by=b; lend id=1 t=9m by=c", "", ""},
		{"a cause is as old as its effect", "rental", paid + "return t=20s after=1; close t=30s by=b; lend id=1 by=c", "", ""},
		{"a refused step is sent again", "rental", "begin; pay id=1 missing=refused; close; minutes_later; pay id=1", "", "(lacks) (excused)"},
		{"and shows a fault", "rental", "begin; pay id=1 missing=refused; close; close; minutes_later; pay id=1", "close", ""},
		{"perhaps with another id", "rental", "begin; pay id=1 missing=refused; close; pay id=2", "(lacks) (excused)", "(lacks) (excused)"},
		{"a dropped step is not sent again", "rental", "begin; pay id=1 missing=dropped; close; pay id=2", "pay (lacks) (excused)", "(lacks) (excused)"},
		{"a table tells of it", "rental", "begin; pay; close; ->paid t=9m db=1 at=rows/1; ->closed t=9m1s db=1 at=rows/2", "", "-"},
	})
}

func TestATimeInTheFutureProvesNoOrder(t *testing.T) {
	const paid = "begin; pay t=5s; "
	playRentals(t, feature.FutureTimes, []rentalCase{
		{"the arrivals hide a fault", "rental", paid + "charge n=1 t=3h; minutes_later; credit n=1 t=2h", "(time)", "-"},
		{"the arrivals suggest a fault", "rental", paid + "credit n=1 t=3h; minutes_later; charge n=1 t=2h", "(order) (time)", "covered"},
		{"it may precede true times", "rental", paid + "credit n=1 t=9s; charge n=1 t=2h", "(order) (time)", "covered"},
		{"it precedes later times", "rental", paid + "credit n=1 t=2h; minutes_later; charge n=1 t=14m", "covered (time)", "covered"},
		{"a fault in any order", "rental", paid + "credit n=2 t=3h; charge n=1 t=2h", "covered (time)", "covered"},
		{"versions prove the order", "rental", paid + "credit n=1 t=3h v=3; charge n=1 t=2h v=4", "covered (time)", "covered"},
		{"a late step", "rental", paid + "credit n=1 t=9s v=4; charge n=1 t=2h v=3", "(time)", "-"},
		{"a learned model", "sealed", paid + "close t=2h", "(time)", "-"},
		{"less than a minute ahead", "rental", paid + "close t=10m50s", "", "-"},
	})
}

func TestATimeInTheFutureMayMeetADeadline(t *testing.T) {
	const overdue = "begin; pay t=5s v=2; lend t=8s v=3; wait; "
	due := base.Add(time.Hour).Format(time.RFC3339)
	playRentals(t, feature.FutureTimes, []rentalCase{
		{"the timers were first", "rental", overdue + "return t=9h", "(order) (time)", "back (time)"},
		{"another step was first", "rental", overdue + "insure t=3h; return t=9h", "(order) (time)", "back (time)"},
		{"versions prove the delay", "rental", overdue + "insure t=3h v=4; return t=9h v=5", "back (time)", "back (time)"},
		{"the opening step is dated ahead too", "rental", "begin; pay t=5s; lend t=3h; return t=9h by=b", "(order) (time)", "back (time)"},
		{"only the opening step is", "rental", "begin; pay t=5s; lend t=3h; wait", "back (time)", ""},
		{"a rule does not read it", "depot", "begin; bill t=3h data=due:" + due + "; minutes_later; tick; settle t=15m", "(time)", "due (time)"},
		{"a rule reads a true time", "depot", "begin; bill t=9m data=due:" + due + "; wait", "due", "due"},
		{"a retry was first", "rental", overdue + "lend t=8h v=4; return t=9h v=5", "lend (order) (time)", "back lend (time)"},
		{"versions prove no delay", "rental", overdue + "insure t=9s v=4; return t=9h v=5", "(order) (time)", "back (time)"},
	})
}
