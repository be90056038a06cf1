package effort

import "time"

const (
	// costlyFrom is the mean time of a command from which its instance is costly.
	costlyFrom = time.Millisecond
	// generation is how many instances a meter remembers at least. It remembers at most twice as many.
	generation = 2048
)

// profile is what the recent commands of an instance were like.
type profile struct {
	trail
	// cost is a moving mean of their times.
	cost time.Duration
}

func (p profile) isCostly() bool { return p.cost >= costlyFrom }

// profiles has the profiles that were set last. The zero value is empty.
type profiles struct{ newer, older map[Instance]profile }

func (ps *profiles) get(in Instance) (p profile, ok bool) {
	if p, ok = ps.newer[in]; !ok {
		p, ok = ps.older[in]
	}
	return p, ok
}

func (ps *profiles) set(in Instance, p profile) {
	if ps.newer == nil || len(ps.newer) >= generation {
		ps.older, ps.newer = ps.newer, map[Instance]profile{}
	}
	ps.newer[in] = p
}
