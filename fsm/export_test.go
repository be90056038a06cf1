package fsm

// The simulation of a long life uses packages that import this one, so it is in package fsm_test. It shares these with the other tests.

const (
	Till      = till
	TillEnded = tillEnded
	ByName    = byName
)

var (
	DrawTill          = drawTill
	DrawRecallingTill = drawRecallingTill
	DrawTillStep      = drawTillStep
)
