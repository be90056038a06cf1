package eventlog

import (
	"strings"
	"testing"
	"time"
)

// readColumn reads the texts as one column, and returns the times, or the error.
func readColumn(t *testing.T, c *timeColumn, texts ...string) (string, error) {
	t.Helper()
	var all []moment
	for i, text := range texts {
		m, err := c.read(text, i+2)
		if err != nil {
			return "", err
		}
		all = append(all, m)
	}
	form, _, err := c.decide()
	if err != nil {
		return "", err
	}
	var out []string
	for _, m := range all {
		if m.missing() {
			out = append(out, "-")
			continue
		}
		out = append(out, strings.TrimSuffix(m.at(form, c.zone).Format("2006-01-02T15:04:05Z"), ":00Z"))
	}
	return strings.Join(out, " "), nil
}

// The whole column shows how its texts are written.
func TestTimeColumn(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, format string
		zone         *time.Location
		texts        string // separated by |
		want         string
	}{
		{"the last row has the day first", "", nil, "2/3/2026 9:05|3/3/2026|13/3/2026", "2026-03-02T09:05 2026-03-03T00:00 2026-03-13T00:00"},
		{"the last row has the month first", "", nil, "3/2/2026 9:05 AM|3/14/2026 10:00 PM", "2026-03-02T09:05 2026-03-14T22:00"},
		{"years of two digits", "", nil, "2/3/26|13/3/26", "2026-03-02T00:00 2026-03-13T00:00"},
		{"years of two digits, day and month padded", "", nil, "14/03/26|15/03/26", "2026-03-14T00:00 2026-03-15T00:00"},
		{"one day", "", nil, "14/03/26|14/03/26", "2026-03-14T00:00 2026-03-14T00:00"},
		{"short years first", "", nil, "26-03-02|26-03-13|26-04-01", "2026-03-02T00:00 2026-03-13T00:00 2026-04-01T00:00"},
		{"the same in both readings", "", nil, "3/3/2026|4/4/2026", "2026-03-03T00:00 2026-04-04T00:00"},
		{"missing ones", "", nil, "|2026-03-02| ", "- 2026-03-02T00:00 -"},
		{"certain dates of several forms", "", nil, "2026-03-02|20260303|4 March 2026|5.3.2026", "2026-03-02T00:00 2026-03-03T00:00 2026-03-04T00:00 2026-03-05T00:00"},
		{"seconds", "", nil, "1772442300|1772442360.5", "2026-03-02T09:05 2026-03-02T09:06"},
		{"digits with the hour, the last shows it", "", nil, "2026030209|2026123110", ""},
		{"a zone", "", berlin, "2026-03-02 10:05|2026-07-02 10:05|2026-03-02T09:05Z", "2026-03-02T09:05 2026-07-02T08:05 2026-03-02T09:05"},
		{"a zone for day numbers", "", berlin, "46083.420138888889", "2026-03-02T09:05"},
		{"day first is given", "dd/MM/yyyy", nil, "2/3/2026 9:05|3/3/2026", "2026-03-02T09:05 2026-03-03T00:00"},
		{"month first is given", "M/d/yyyy h:mm a", nil, "3/2/2026 9:05 AM|3/3/2026 12:05 PM", "2026-03-02T09:05 2026-03-03T12:05"},
		{"PM behind an hour of H", "M/d/yyyy HH:mm a", nil, "3/2/2026 11:05 AM|3/2/2026 02:05 PM|3/2/2026 12:05 AM|3/2/2026 14:05 PM", "2026-03-02T11:05 2026-03-02T14:05 2026-03-02T00:05 2026-03-02T14:05"},
		{"an hour of h without PM", "M/d/yyyy hh:mm", nil, "3/2/2026 11:05|3/2/2026 12:05|3/2/2026 13:05", "2026-03-02T11:05 2026-03-02T12:05 2026-03-02T13:05"},
		{"half past noon as 0:30 PM", "M/d/yyyy h:mm a", nil, "3/2/2026 0:30 PM", "2026-03-02T12:30"},
		{"milliseconds are given", "x", nil, "946612011200|1772442300500.5", "1999-12-31T03:46:51Z 2026-03-02T09:05"},
		{"dates of XML with a zone", "", nil, "2026-03-02+01:00|2026-03-02-05:00", "2026-03-01T23:00 2026-03-02T05:00"},
		{"a form that nobody guesses", "ddMMyyyy.HHmm", nil, "02032026.0905", "2026-03-02T09:05"},
		{"words", "MMM d, yy HH:mm:ss.SSS", nil, "Mar 2, 26 09:05:07.250", "2026-03-02T09:05:07Z"},
		{"digits with the hour are given", "yyyyMMddHH", nil, "2026030209", "2026-03-02T09:00"},
		{"seconds are given", "X", nil, "2026030209", "2034-03-15T10:10:09Z"},
		{"a zone in the text", "yyyy-MM-dd'T'HH:mmz", berlin, "2026-03-02T10:05+01:00", "2026-03-02T09:05"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := timeColumn{zone: tc.zone}
			if tc.format != "" {
				if c.format, err = ParseTimeFormat(tc.format); err != nil {
					t.Fatal(err)
				}
			}
			got, err := readColumn(t, &c, strings.Split(tc.texts, "|")...)
			if tc.want == "" {
				if err == nil {
					t.Errorf("got %s", got)
				}
			} else if err != nil || got != tc.want {
				t.Errorf("got %v, %s, want %s", err, got, tc.want)
			}
		})
	}
}

// A column that can be read in several ways is refused, and the message has the way out.
func TestTimeColumnRefuses(t *testing.T) {
	for _, tc := range []struct {
		texts string
		want  []string
	}{
		{"01/05/2026 10:00|02/05/2026 10:00", []string{`"01/05/2026 10:00" may be 2026-05-01 10:00 with --time-format "d/M/yyyy", or 2026-01-05 10:00 with --time-format "M/d/yyyy"`, "--time-zone"}},
		{"2026030209|2026030210", []string{`--time-format "yyyyMMddHH"`, `--time-format "X"`}},
		{"26-03-02|26-03-02", []string{`--time-format "d-M-yy"`, `--time-format "yy-M-d"`}},
		{"13/02/2026|02/13/2026", []string{`"02/13/2026" and "13/02/2026" (line 2)`, "spreadsheet"}},
		{"2026-03-02|1772442300", []string{`"1772442300" and "2026-03-02" (line 2)`, "in one way"}},
		{"1772442300|1772442300000", []string{"in one way"}},
		{"2026-03-02|1.77244E+12", []string{"rounded"}},
		{"#########", []string{"too narrow"}},
		{"05:30.0", []string{"cut off the date"}},
		{"2026-03-02 09:05 EST", []string{"EST", "+01:00"}},
		{"soon", []string{"is not a timestamp", "--time-format"}},
	} {
		_, err := readColumn(t, &timeColumn{}, strings.Split(tc.texts, "|")...)
		for _, want := range tc.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %s", tc.texts, err, want)
			}
		}
	}
}

func TestParseTimeFormatRefuses(t *testing.T) {
	for _, text := range []string{"", "dd/mm/yyyy", "dd/MM", "yyy-MM-dd", "%d.%m.%Y", "DD/MM/YYYY", "yyyy-MM-dd 'T", "X s", "dd/MM/yyyy HH:MM"} {
		if f, err := ParseTimeFormat(text); err == nil {
			t.Errorf("%q: %+v", text, f)
		}
	}
}

// The cells of a date and of a time of day are joined, however a spreadsheet has them.
func TestJoinTimes(t *testing.T) {
	const nine = "2026-03-02T09:05:00Z"
	for _, cells := range [][2]string{
		{"46083", "0.378472222222222"}, {"46083", "09:05"}, {"46083", "9:05 AM"}, {"2.3.2026", "0.378472222222222"}, {"2.3.2026", "9.05"}, {"2026-03-02 00:00:00", "1899-12-30 09:05:00"},
		{"20260302", "0905"}, {"20260302", "0.378472222222222"}, {"2026-03-02T00:00:00", "09:05:00"},
	} {
		text := joinTimes(cells[0], cells[1])
		if m, can, _ := scanTime(text); can == 0 || m.at(can&-can, nil).Format(time.RFC3339Nano) != nine {
			t.Errorf("%q: got %q, %v", cells, text, m.at(can&-can, nil))
		}
	}
	for _, midnight := range []string{"0", "0.0", "00:00", "0:00"} {
		for _, day := range []string{"46083", "2026-03-02"} {
			text := joinTimes(day, midnight)
			if m, can, _ := scanTime(text); can == 0 || m.at(can&-can, nil).Format(time.RFC3339Nano) != "2026-03-02T00:00:00Z" {
				t.Errorf("%s and %s: got %q", day, midnight, text)
			}
		}
	}
}
