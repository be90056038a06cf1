package guess

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/ingest/schema"
)

// This file decides which numbers are times since 1970. Such a column gets the kind schema.Time, so nothing else takes it for a number.

// A number may be a time from 2001 to 2099. These bounds are in seconds.
const firstEpoch, lastEpoch = 1e9, 4.1e9

// The patterns are for plain names, in which ms, ns and ts have lost their s.
var (
	unitEnding = regexp.MustCompile(`(_(epoch|unix|utc|in|s|m|us|n|[mun]?sec|millis?|micro|nano|(milli|micro|nano)?second))+$`)
	// timeEnding is for a name without its unit.
	timeEnding = regexp.MustCompile(`_at$|(^|_)timestamp$|ed_(on|t|date)$|^(deleted|discarded|removed)_time$`)
	epochUnit  = regexp.MustCompile(`_unix|_epoch_|ed_epoch$`)
	timeHint   = regexp.MustCompile(`time|(ed|date|stamp)$|(^|_)(at|on|t|epoch|start|end|due|after|before|since|until|deadline|expire|expiry)$`)

	lengthWords = vocabularyOf("duration elapsed took spent latency timeout ttl interval delay size byte count")
)

// A naming is what the name of a column says about its numbers.
type naming int

const (
	namesOther naming = iota
	namesNothing
	// mayNameTime is for a name such as run_time, which may also be that of a duration.
	mayNameTime
	namesTime
)

func namingOf(column string) naming {
	name := withoutUnit(column)
	isMeasure := slices.Concat(amountWords, quantityWords, lengthWords).in(name)
	switch {
	case keyWords.ends(name):
		return namesOther
	case timeEnding.MatchString(name), epochUnit.MatchString(plain(column)):
		return namesTime
	case isMeasure:
		return namesOther
	case timeHint.MatchString(name):
		return mayNameTime
	}
	return namesNothing
}

func withoutUnit(column string) string { return unitEnding.ReplaceAllString(plain(column), "") }

// bareName returns started_at for a time named started_at_epoch_ms, and the whole name of any other column.
func bareName(c schema.Column) string {
	if c.Epoch == "" {
		return c.Name
	}
	return withoutUnit(c.Name)
}

// namingIn lets keys and options overrule the name of a column.
func (p *Plan) namingIn(t *schema.Table, column string) naming {
	_, refers := p.referenceBy(t, column)
	isKey := refers || slices.Equal(t.Key, []string{column})
	isChosenAmount := slices.Contains(parseAmount(p.chosen[flagAmount][t]).columns, column)
	switch {
	case p.chosen[flagTime][t] == column:
		return namesTime
	case isKey, isChosenAmount, isMember(column):
		return namesOther
	}
	return namingOf(column)
}

// fits reports whether some distinct numbers are times. The less the name says, the nearer they must come to the end of the watch,
// which is zero before the watch.
func (name naming) fits(numbers []string, end time.Time) bool {
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	var times []time.Time
	for _, number := range numbers {
		if at := epochTime(number); !at.IsZero() {
			times = append(times, at)
		}
	}
	if name == namesTime { // a few numbers may stand for "never"
		return 2*len(times) >= len(numbers)
	}
	if name == namesOther || 10*len(times) <= 9*len(numbers) {
		return false
	}
	slices.SortFunc(times, time.Time.Compare)
	if name == mayNameTime {
		return end.IsZero() || end.Sub(times[9*len(times)/10]).Abs() < 5*year
	}
	return end.Sub(times[len(times)-1]).Abs() < day
}

// presumeEpochs goes by the names, until rows tell more.
func (p *Plan) presumeEpochs() {
	for _, t := range p.tables {
		for i, c := range t.Columns {
			if isNumeric(c) && p.namingIn(t, c.Name) == namesTime {
				setEpoch(&t.Columns[i], true)
			}
		}
	}
}

// findEpochs decides on each column of numbers that is set in one of some rows.
func (p *Plan) findEpochs(t *schema.Table, rows []schema.Row) {
	for i := range t.Columns {
		c := &t.Columns[i]
		if !isNumeric(*c) {
			continue
		}
		all := distinct(rows, c.Name)
		set := slices.DeleteFunc(slices.Clone(all), meansNotYet)
		if len(set) > 0 {
			setEpoch(c, p.namingIn(t, c.Name).fits(set, p.end))
		}
		c.HasZeros = c.HasZeros || len(set) < len(all)
	}
}

// reviseEpochs decides again after the watch, which may have brought the first values of a column.
func (p *Plan) reviseEpochs() error {
	for _, n := range p.Nodes {
		p.findEpochs(n.Table, n.seen.versions)
		if !n.passage {
			p.describe(n)
		}
	}
	return p.checkTimes()
}

// checkTimes refuses an option that takes other numbers for times.
func (p *Plan) checkTimes() error {
	for _, n := range p.Nodes {
		if n.Time != "" && !isTime(*n.Table.Column(n.Time)) {
			return OptionError{fmt.Errorf("%s: the numbers in the column %s of %s are no times since 1970", flagTime, n.Time, n.Table.Name)}
		}
	}
	return nil
}

// isNumeric reports whether the database has numbers in a column.
func isNumeric(c schema.Column) bool {
	return c.Kind == schema.Integer || c.Kind == schema.Decimal || c.Epoch != ""
}

func setEpoch(c *schema.Column, isEpoch bool) {
	c.Kind, c.Epoch = cmp.Or(c.Epoch, c.Kind), ""
	if isEpoch {
		c.Kind, c.Epoch = schema.Time, c.Kind
	}
}

func meansNotYet(text string) bool {
	number, err := strconv.ParseFloat(text, 64)
	return err == nil && (number == 0 || number == -1)
}

// mayBeUnset reports whether a row may lack the time of a column.
func mayBeUnset(c schema.Column) bool {
	first, _, _ := strings.Cut(c.Default, "::")
	hasZeros := c.HasZeros || meansNotYet(strings.Trim(first, "'()"))
	return !c.NotNull || c.Epoch != "" && hasZeros
}

// epochTime returns the zero time for a text that is no time since 1970. The size of the number tells its unit, as in a mapping.
func epochTime(text string) time.Time {
	number, _ := strconv.ParseFloat(text, 64) // any other text gives 0
	for _, perSecond := range []float64{1, 1e3, 1e6, 1e9} {
		if seconds := number / perSecond; seconds >= firstEpoch && seconds < lastEpoch {
			return time.UnixMicro(int64(math.Round(seconds * 1e6)))
		}
	}
	return time.Time{}
}

// timeValue returns the time of a column in the language of mappings, which reads 0 as no time, and refuses -1.
func (n *Node) timeValue(column string) string {
	if c := n.Table.Column(column); c.Epoch != "" && mayBeUnset(*c) {
		return fmt.Sprintf("%s ? %s : 0", n.markOf(column).test(after, true), field(after, column))
	}
	return field(after, column)
}
