package eventlog

import "strings"

// months are the names of the months and their short forms in the languages of Western Europe. No name
// means different months in two of them.
var months = numbered(
	"jan januar january januari janvier janv enero ene gennaio gen janeiro jän jänner",
	"feb februar february februari février févr fév febrero febbraio fevereiro fev",
	"mar märz mär mrz march maart mrt mars marzo março",
	"apr april avril avr abril abr aprile",
	"may mai mei maj mayo maggio mag maio",
	"jun juni june juin junio giugno giu junho",
	"jul juli july juillet juil julio luglio lug julho",
	"aug august augustus augusti août agosto ago",
	"sep sept september septembre septiembre settembre set setembro",
	"oct okt october oktober octobre octubre ottobre ott outubro out",
	"nov november novembre noviembre novembro",
	"dec dez dezember december décembre déc diciembre dic dicembre dezembro des",
)

// weekdays are the names of days that may stand before a date. They are not checked.
var weekdays = set("mon monday tue tues tuesday wed wednesday thu thur thurs thursday fri friday sat saturday sun sunday " +
	"mo montag di dienstag mi mittwoch do donnerstag fr freitag sa samstag sonnabend so sonntag " +
	"lun lundi mardi mer mercredi jeu jeudi ven vendredi sam samedi dim dimanche " +
	"lunes martes miércoles jueves viernes sábado domingo")

func numbered(lines ...string) map[string]int {
	out := make(map[string]int)
	for i, line := range lines {
		for _, word := range strings.Fields(line) {
			out[word] = i + 1
		}
	}
	return out
}

func set(words string) map[string]bool {
	out := make(map[string]bool)
	for _, word := range strings.Fields(words) {
		out[word] = true
	}
	return out
}
