package timeline

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/testkit/seed"
)

func at(time int64) Step { return Step{Time: time, NotAfter: time, Tolerance: 10} }

func (s Step) after(seq uint64) Step {
	s.Causes = append(s.Causes, seq)
	return s
}

func (s Step) of(source uint32) Step {
	s.Source = source
	return s
}

func (s Step) version(n uint64) Step {
	s.Source, s.Versioned, s.Version = 1, true, [2]uint64{n}
	return s
}

func (s Step) in(database uint16) Step {
	s.Database, s.Commit = database, s.Time
	return s
}

func (s Step) with(c Choice) Step {
	s.Choice = c
	return s
}

func numbered(steps []Step) []Step {
	for i := range steps {
		steps[i].Seq = uint64(i + 1)
	}
	return steps
}

func TestArrange(t *testing.T) {
	for name, c := range map[string]struct {
		steps          []Step
		want, doubtful []int
	}{
		"times":                           {[]Step{at(300), at(100), at(200)}, []int{1, 2, 0}, nil},
		"a tie keeps the arrival":         {[]Step{at(100), at(100), at(50)}, []int{2, 0, 1}, nil},
		"a cause before the times":        {[]Step{at(300), at(100).after(1), at(200)}, []int{2, 0, 1}, nil},
		"a cause that arrives last":       {[]Step{at(100).after(2), at(300)}, []int{1, 0}, nil},
		"the order of a source":           {[]Step{at(300).of(1), at(100).of(1), at(200).of(2)}, []int{2, 0, 1}, nil},
		"versions before the arrival":     {[]Step{at(100).version(3), at(300).version(2)}, []int{1, 0}, nil},
		"a cause before a version":        {[]Step{at(100).version(3), at(300).version(2).after(1)}, []int{0, 1}, nil},
		"causes in a circle":              {[]Step{at(200).after(2), at(100).after(1)}, []int{0, 1}, nil},
		"near times":                      {[]Step{at(110), at(100)}, []int{1, 0}, []int{1}},
		"as arrived":                      {[]Step{at(110), at(100).with(AsArrived)}, []int{0, 1}, []int{1}},
		"as arrived, but not that near":   {[]Step{at(111), at(100).with(AsArrived)}, []int{1, 0}, nil},
		"one database has one clock":      {[]Step{at(101).in(1), at(100).in(1).with(AsArrived)}, []int{1, 0}, nil},
		"two databases have two":          {[]Step{at(101).in(1), at(100).in(2).with(AsArrived)}, []int{0, 1}, []int{1}},
		"a time after the arrival":        {[]Step{{Time: 500, NotAfter: 90}, at(100).with(AsArrived)}, []int{0, 1}, []int{1}},
		"first and last in a transaction": {[]Step{at(1).in(1), at(5).in(1).with(Last), at(5).in(1), at(5).in(1).with(First)}, []int{0, 3, 2, 1}, nil},
	} {
		if got := Arrange(numbered(c.steps)); !slices.Equal(got, c.want) {
			t.Errorf("%s: the order is %v, want %v", name, got, c.want)
		}
		if got := UncertainSteps(c.steps); !slices.Equal(got, c.doubtful) {
			t.Errorf("%s: %v are doubtful, want %v", name, got, c.doubtful)
		}
	}
}

// With distinct times, the order does not depend on how the steps arrive, also where causes contradict the times.
func TestTheArrivalDecidesOnlyTies(t *testing.T) {
	for seed := range seed.Range(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var steps []Step
		for i, time := range rng.Perm(2 + rng.IntN(10)) {
			s := at(int64(time))
			if i > 0 && rng.IntN(3) == 0 {
				s = s.after(uint64(1 + rng.IntN(i)))
			}
			steps = append(steps, s)
		}
		happened := func() (seqs []uint64) {
			for _, i := range Arrange(steps) {
				for _, cause := range steps[i].Causes {
					if !slices.Contains(seqs, cause) {
						t.Fatalf("seed %d: step %d comes before its cause %d", seed, steps[i].Seq, cause)
					}
				}
				seqs = append(seqs, steps[i].Seq)
			}
			return seqs
		}
		numbered(steps)
		want := happened()
		rng.Shuffle(len(steps), func(i, k int) { steps[i], steps[k] = steps[k], steps[i] })
		if got := happened(); !slices.Equal(got, want) {
			t.Errorf("seed %d: the order is %v, and was %v", seed, got, want)
		}
	}
}

// randomSteps mostly have only times, or only versions of one row. A few have other evidence.
func randomSteps(rng *rand.Rand) []Step {
	steps := make([]Step, 1+rng.IntN(16))
	ofRow, first := rng.IntN(2) == 0, 1+rng.IntN(2)
	for i := range steps {
		s := at(rng.Int64N(20))
		if ofRow {
			s = s.version(rng.Uint64N(3))
			s.Version[1], s.OnlyByVersion = rng.Uint64N(2), true
		}
		switch rng.IntN(6 * len(steps)) {
		case 0:
			s = s.after(1)
		case 1:
			s = s.after(uint64(first + rng.IntN(len(steps))))
		case 2:
			s.Source, s.OnlyByVersion = rng.Uint32N(3), false
		case 3:
			s.Source = rng.Uint32N(3)
		case 4:
			s.Misdated = true
		case 5:
			s.Choice = Choice(rng.IntN(32))
		}
		s.Seq = uint64(first + i)
		steps[i] = s
	}
	return steps
}

func TestSortingAgreesWithAllEvidence(t *testing.T) {
	compared := 0
	for seed := range seed.Range(5000) {
		steps := randomSteps(rand.New(rand.NewPCG(seed, 0)))
		got := arrangeBySorting(steps)
		if got == nil {
			continue
		}
		compared++
		if want := byAllEvidence(steps); !slices.Equal(got, want) {
			t.Fatalf("seed %d: the order of %+v is %v, want %v", seed, steps, got, want)
		}
	}
	if compared < 1000 {
		t.Errorf("only %d lists were sorted", compared)
	}
}
