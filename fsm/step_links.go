package fsm

import statev1 "github.com/spexio/spex/proto/spex/state/v1"

// stepLinks lets the steps of one instance share an entry, with the results that they would have in entries of their own. It is no
// part of the state, so a link does not reach into the next entry. The leader removes a need that an earlier entry has met.
type stepLinks struct {
	// succeeded has the links of the entry's commands that were applied without an error.
	succeeded map[uint64]bool
}

// admits reports whether a command may be applied.
func (l *stepLinks) admits(cmd *statev1.Command) bool {
	return cmd.GetNeedsLink() == 0 || l.succeeded[cmd.GetNeedsLink()]
}

// record records the result of a command.
func (l *stepLinks) record(cmd *statev1.Command, res Result) {
	if cmd.GetLink() == 0 || res.Err != nil {
		return
	}
	if l.succeeded == nil {
		l.succeeded = map[uint64]bool{}
	}
	l.succeeded[cmd.GetLink()] = true
}
