package diagnosis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/rules"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// invoice is one of 1,000, of which one is written each hour.
type invoice struct {
	hour, amount, fee, bank int
	// numbered is false if the serial number is 0.
	numbered bool
	// luck is evenly spread between 0 and 1.
	luck float64
}

// profile describes the step that pays an invoice, up to four days after it was written.
func (v invoice) profile(random *rand.Rand) *peerv1.Profile {
	written := time.Date(2026, 3, 1, v.hour, 0, 0, 0, time.UTC)
	serial := 0
	if v.numbered {
		serial = 70_000 + v.hour
	}
	return &peerv1.Profile{
		Action: "pay", Happened: written.Add(time.Duration(random.Int64N(int64(96 * time.Hour)))).UnixNano(),
		Meta: map[string]string{
			"serial": fmt.Sprint(serial), "id": fmt.Sprintf("inv-%05d", v.hour), "day": written.Format(time.DateOnly),
			"month": written.Format("2006-01"), "bank": fmt.Sprint("bank-", v.bank),
		},
		Data: map[string]string{
			"amount": fmt.Sprint(v.amount), "fee": fmt.Sprint(v.fee), "written": fmt.Sprint(written.Unix()), "left": fmt.Sprint(5000 - v.hour),
			"turnover": fmt.Sprint(v.hour + random.IntN(1500)),
		},
	}
}

func blamedFields(s Study) (fields []string) {
	for _, d := range s.Differences() {
		fields = append(fields, d.Field+" "+d.Relation)
	}
	return fields
}

// Fees rise a little with time. Amounts and banks are mixed over time. All other fields only tell the time, the turnover vaguely.
func TestAValueIsNotBlamedForGrowing(t *testing.T) {
	for name, c := range map[string]struct {
		faulty func(invoice) bool
		blamed []string
	}{
		"everything breaks":        {func(v invoice) bool { return v.hour >= 900 }, nil},
		"some break":               {func(v invoice) bool { return v.hour >= 700 && v.luck < 0.3 }, nil},
		"a rare fault gets common": {func(v invoice) bool { return v.luck < 0.05 || v.hour >= 700 && v.luck < 0.5 }, nil},
		"a fault is mended":        {func(v invoice) bool { return v.hour < 200 && v.luck < 0.5 }, nil},
		"a bad day":                {func(v invoice) bool { return v.hour/24 == 20 }, nil},
		"large amounts":            {func(v invoice) bool { return v.amount > 1000 }, []string{"amount >="}},
		"large amounts of late":    {func(v invoice) bool { return v.hour >= 850 && v.amount > 1000 }, []string{"amount >="}},
		"large fees":               {func(v invoice) bool { return v.fee > 1100 }, []string{"fee >="}},
		"no serial number":         {func(v invoice) bool { return !v.numbered }, []string{"serial ="}},
		"a bank breaks":            {func(v invoice) bool { return v.hour >= 900 && v.bank == 0 }, []string{"bank ="}},
	} {
		random := rand.New(rand.NewPCG(1, 0))
		var all []*peerv1.Profile
		for hour := range 1000 {
			v := invoice{hour, random.IntN(1250), hour/2 + random.IntN(1000), random.IntN(3), random.IntN(30) > 0, random.Float64()}
			p := v.profile(random)
			p.Affected = c.faulty(v)
			all = append(all, p)
		}
		study := NewStudy(&spexv1.DeviationInfo{Kind: triage.RuleBroken}, filter(all, (*peerv1.Profile).GetAffected), all, 0, 0)
		if got := blamedFields(study); !slices.Equal(got, c.blamed) {
			t.Errorf("%s: blames %q, want %q", name, got, c.blamed)
		}
	}
}

// A shop moves to another bank at hour 600. That field tells the time too, but like a release it can be the cause.
func TestANewValueIsBlamedIfTheFindingsBeganWithIt(t *testing.T) {
	for begin, want := range map[int][]string{600: {"bank ="}, 900: nil} {
		var all []*peerv1.Profile
		for hour := range 1000 {
			all = append(all, &peerv1.Profile{
				Affected: hour >= begin && hour%3 == 0, Action: "pay", Happened: int64(hour+1) * int64(time.Hour),
				Meta: map[string]string{"bank": fmt.Sprint("bank-", hour/600), "serial": fmt.Sprint(hour)},
			})
		}
		study := NewStudy(&spexv1.DeviationInfo{Kind: triage.RuleBroken}, filter(all, (*peerv1.Profile).GetAffected), all, 0, 0)
		if got := blamedFields(study); !slices.Equal(got, want) {
			t.Errorf("findings from hour %d on: blames %q, want %q", begin, got, want)
		}
	}
}

// Accounts are opened over 60 days, and each gets a deposit a day. From day 54 on, some deposits break a rule. Those are late steps
// of their accounts, and are compared with any step of the other accounts.
func TestARunningBalanceIsNotBlamed(t *testing.T) {
	const days, day = 60, int64(24 * time.Hour)
	d := &spexv1.DeviationInfo{Id: "d", Kind: triage.RuleBroken}
	for name, c := range map[string]struct {
		faulty func(amount int, luck float64) bool
		blamed []string
	}{
		"any deposit":    {func(_ int, luck float64) bool { return luck < 0.06 }, nil},
		"large deposits": {func(amount int, _ float64) bool { return amount > 1000 }, []string{"amount >="}},
	} {
		random := rand.New(rand.NewPCG(1, 0))
		var all []*peerv1.Profile
		for n := range 1000 {
			var story impact.Story
			balance := 0
			for today := n % days; today < days && story.Involved == nil; today++ {
				amount := random.IntN(1400) - 300
				balance += amount
				st := impact.Step{
					Transition: model.Transition{Action: "deposit"}, Seq: uint64(today + 2), Happened: int64(today+1)*day + random.Int64N(day),
					Data: rules.DataOf(map[string]string{"amount": fmt.Sprint(amount), "balance": fmt.Sprint(balance)}),
				}
				story.Steps = append(story.Steps, st)
				if today >= 54 && c.faulty(amount, random.Float64()) {
					story.Involved = &statev1.Involvements{List: []*statev1.Involvement{{Deviation: "d", Charges: []*statev1.Charge{{Seq: st.Seq}}}}}
				}
			}
			all = append(all, Profiler{Deviation: d, Action: "deposit"}.Profile(fmt.Sprint(n), story))
		}
		if got := blamedFields(NewStudy(d, filter(all, (*peerv1.Profile).GetAffected), all, 0, 0)); !slices.Equal(got, c.blamed) {
			t.Errorf("%s: blames %q, want %q", name, got, c.blamed)
		}
	}
}
