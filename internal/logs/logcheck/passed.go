package logcheck

// Passed returns how many steps have so far fulfilled the rule at a position, or met its deadline.
func (j *Judge) Passed(rule int) uint64 { return j.trial.Passed(rule) }
