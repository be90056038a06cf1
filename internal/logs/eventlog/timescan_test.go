package eventlog

import (
	"testing"
	"time"
)

// Each text, alone, means one time.
func TestScanTime(t *testing.T) {
	const nine, nineSharp = "2026-03-02T09:05:00Z", "2026-03-02T09:00:00Z"
	for text, want := range map[string]string{
		// Years first.
		"2026-03-02 09:05": nine, "2026-3-2 9:05": nine, "2026/3/2 9:05": nine, "2026.03.02 09:05": nine, "2026. 3. 2. 9:05": nine,
		"2026-03-02T09:05": nine, "2026-03-02T09:05Z": nine, "2026-03-02 09:05:00.000": nine, "2026-03-02 09:05:00,000": nine,
		"2026-03-02t09:05:00z": nine, "2026-03-02_09:05:00": nine, "2026-03-02\u00a009:05": nine, "2026-03-02, 09:05": nine,
		// Days first.
		"2.3.2026 9:05": nine, "02.03.2026 09:05:00": nine, "2.3.26 9:05": nine, "02.03.2026 um 09:05 Uhr": nine, "02.03.2026, 09:05 Uhr": nine,
		"02.03.2026 09.05": nine, "02.03.2026 9h05": nine, "02.03.2026 9 Uhr": nineSharp,
		// Digits.
		"20260302090500": nine, "202603020905": nine, "20260302T0905": nine, "20260302T090500Z": nine, "20260302 09:05": nine,
		"20260302-090500": nine, "20260302090500000": nine, "20260302_0905": nine,
		// Words.
		"2 March 2026 9:05": nine, "2-Mar-26 9:05": nine, "02-MAR-2026 09:05:00": nine, "02MAR2026:09:05:00": nine, "Mar 2, 2026 9:05 AM": nine, "Mar 2, 2026 @ 09:05:00.000": nine,
		"March 2nd, 2026 9:05am": nine, "Monday, March 2, 2026 at 9:05 a.m.": nine, "2. März 2026 09:05": nine, "2 mars 2026 à 09:05": nine,
		"2 de marzo de 2026, 9:05": nine, "2026-Mar-02 09:05": nine, "Mo., 2. März 2026 9:05": nine, "2nd of March 2026 9:05": nine,
		"Mon Mar  2 09:05:00 2026": nine, "Mon Mar  2 10:05:00 CET 2026": nine, "Mon, 02 Mar 2026 09:05:00 GMT": nine,
		"Mon Mar 02 2026 10:05:00 GMT+0100 (Central European Standard Time)": nine,
		// Halves of the day.
		"2026-03-02 9:05 AM": nine, "2026-03-02 09:05:00 a. m.": nine, "2026-03-02 9 AM": nineSharp,
		"2026-03-02 12:05 AM": "2026-03-02T00:05:00Z", "2026-03-02 12:05 PM": "2026-03-02T12:05:00Z", "2026-03-02 9:05PM": "2026-03-02T21:05:00Z",
		// Zones.
		"2026-03-02 09:05 UTC": nine, "2026-03-02 10:05 CET": nine, "2026-03-02 11:05+02": nine, "2026-03-02 04:05 -0500": nine,
		"2026-03-02T10:05+01:00[Europe/Berlin]": nine, "2026-03-02 10:05:00 GMT+1": nine, "2026-03-02 04:05 UTC−05:00": nine,
		// Numbers.
		"1772442300": nine, "1772442300000": nine, "1772442300.0": nine, "46083.378472222219": nine, "46083,3784722222": nine, "46083.375": nineSharp,
		"46083": "2026-03-02T00:00:00Z", "25569.5": "1970-01-01T12:00:00Z",
		// The end of a day.
		"2026-03-02 24:00": "2026-03-03T00:00:00Z", "2028-02-29": "2028-02-29T00:00:00Z", "3/3/2026": "2026-03-03T00:00:00Z",
		"30-12-2010:11.02": "2010-12-30T11:02:00Z", "3/14/2026 9:05 AM": "2026-03-14T09:05:00Z", "13/02/2026 10:00": "2026-02-13T10:00:00Z",
	} {
		m, can, trouble := scanTime(text)
		form := dayFirst
		for can&form == 0 && form < allForms {
			form <<= 1
		}
		if can == 0 {
			t.Errorf("%q is not read: %s", text, trouble)
		} else if got := m.at(form, nil).Format(time.RFC3339Nano); got != want || !isCertain(m, can) {
			t.Errorf("%q: got %s (%b), want %s", text, got, can, want)
		}
	}
}

// Nothing that is not certainly a time is read as one.
func TestScanTimeRefuses(t *testing.T) {
	for _, text := range []string{
		"", " ", "yesterday", "2011-13-01", "2011-02-30", "2026-02-29", "12", "123456789012345678901234567890", "1318333540.", "13183335402.5",
		"2011-10-11T25:00:00Z", "0000-01-01", "\xff\xfe", "-1318333540", "2026-03-02 9", "2026-03-02 09:05 EST", "2026-03-02 9:5", "1.5", "9:05",
		"2026-03", "March 2026", "2 Foo 2026", "31/31/2026", "1.77244E+12", "2026-03-02 09:05 x", "2026-03-02 09:05:61", "2026-03-02 13:05 AM",
		"5551234567", "99999", "10001", "2026-03-02 24:05", "2026-03-02/2026-03-03", "1-2-3-4", "2026-03-02 09:05 (x", "#######", "05:30.0",
	} {
		if m, can, _ := scanTime(text); can != 0 {
			t.Errorf("%q: got %b, %v", text, can, m.at(can&-can, nil))
		}
	}
}

// What a text can mean depends on the order of day and month.
func TestScanTimeForms(t *testing.T) {
	for text, want := range map[string]forms{
		"2/3/2026": dayFirst | monthFirst, "14/3/2026": dayFirst, "3/14/2026": monthFirst, "3.2.2026": dayFirst, "3.14.2026": monthFirst,
		"02/03/26": dayFirst | monthFirst | shortYearFirst, "26-03-02": dayFirst | shortYearFirst, "31-03-99": dayFirst, "99-03-31": shortYearFirst,
		"2026030209": seconds | hourDigits, "2026999999": seconds, "2026-03-02": dates,
	} {
		if _, can, _ := scanTime(text); can != want {
			t.Errorf("%q: got %b, want %b", text, can, want)
		}
	}
}

func TestUnixDay(t *testing.T) {
	for day := time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC); day.Year() < 2500; day = day.AddDate(0, 0, 13) {
		if got := unixDay(day.Year(), int(day.Month()), day.Day()); got != day.Unix()/86400 {
			t.Fatalf("%v: got %d", day, got)
		}
	}
}
