package eventlog

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestKeysOfSeveralColumns(t *testing.T) {
	key := func(first string, more ...string) Options {
		return Options{Columns: Columns{Case: first}, MoreCase: more}
	}
	shop := func(id, shop, activity string) string {
		return strings.Replace(trace(id, activity+" 01"), "<event>", `<string key="shop" value="`+shop+`"/><event>`, 1)
	}
	checkExports(t, []export{
		{"two", "shop,no,event\na,1,order\nb,1,order\na,1,pay\n", key("shop", "no"), "a+1: order pay\nb+1: order\n", ""},
		{"three", "year,no,item,event\n26,1,10,order\n26,1,20,order\n", key("year", "no", "item"), "26+1+10: order\n26+1+20: order\n", ""},
		{"the separator within", "x,y,event\na+b,c,order\na,b+c,pay\na\\,+c,ship\n", key("x", "y"), "a\\+b+c: order\na+b\\+c: pay\na\\\\+\\+c: ship\n", `"x+y"`},
		{"an empty name", "no,event\n1,order\n", key("no", ""), "1: order\n", ""},
		{"a part is empty", "shop,no,event\na,1,order\na,,pay\n", key("shop", "no"), refused, "export:3: no is empty"},
		{"a part is rounded", "shop,no,event\na,4.5E+11,order\n", key("shop", "no"), refused, `no: "4.5E+11" may stand for several instances`},
		{"a column is missing", "shop,no,event\na,1,order\n", key("shop", "id"), refused, `no column "id" for the case`},
		{"JSON", `[{"shop":"a","o":{"no":1},"event":"order"},{"shop":"b","o":{"no":1},"event":"pay"}]`, key("shop", "o.no"), "a+1: order\nb+1: pay\n", ""},
		{"XES", xes(shop("1", "a", "order") + shop("1", "b", "pay")), key("shop", "concept:name"), "a+1: order\nb+1: pay\n", ""},
		{"XES without a part", xes(trace("1", "order 01")), key("concept:name", "shop"), refused, `no column "shop" for the case`},
	})
}

func TestKeysDoNotCollide(t *testing.T) {
	parts := rapid.SliceOfN(rapid.StringOfN(rapid.RuneFrom([]rune(`a+\`)), 1, 3, -1), 2, 2)
	rapid.Check(t, func(t *rapid.T) {
		seen := make(map[string][]string)
		for _, p := range rapid.SliceOfN(parts, 30, 30).Draw(t, "keys") {
			key := joinKey(slices.Clone(p))
			if other, ok := seen[key]; ok && !slices.Equal(other, p) {
				t.Fatalf("%q and %q are both %s", other, p, key)
			}
			seen[key] = p
		}
	})
}

func TestRoundedCases(t *testing.T) {
	const several, zeros = "may stand for several instances", "a program may have rounded them"
	sheet := func(id string) string {
		return bookOf(sheetXML(sheetRow(1, "order_id", "event")+strings.Replace(sheetRow(2, "#", "order"), `t="inlineStr"><is><t>#</t></is>`, "><v>"+id+"</v>", 1)), "")
	}
	checkExports(t, []export{
		{"a sheet of Excel", sheet("7.20575940379279E+16"), Options{}, refused, several},
		{"a sheet written by Java", sheet("7.2057594037927936E18"), Options{}, refused, several},
		{"a sheet with all digits", sheet("7.205759403792793E15"), Options{}, "7205759403792793: order\n", ""},
		{"a sheet with zeros", sheet("7205759403792790000"), Options{}, "7205759403792790000: order\n", zeros},
		{"CSV with zeros", "order_id,event\n4000123412341230,a\n4000123412341240,a\n4000123412341250,a\n", Options{}, "4000123412341230: a\n4000123412341240: a\n4000123412341250: a\n", zeros},
		{"CSV with some zeros", "order_id,event\n720575940379279000,a\n720575940379279001,a\n", Options{}, "720575940379279000: a\n720575940379279001: a\n", ""},
		{"JavaScript", `{"order_id":1234567890123456800,"event":"order"}`, Options{}, "1234567890123456800: order\n", zeros},
		{"Python", `{"order_id":1.2345678901234568e+18,"event":"order"}`, Options{}, refused, several},
		{"exact JSON", `[{"order_id":9007199254740993,"event":"a"},{"order_id":9007199254740992,"event":"a"}]`, Options{}, "9007199254740993: a\n9007199254740992: a\n", ""},
		{"times may lose digits", `[{"order_id":1,"event":"pay","ts":1.7724423011E18},{"order_id":1,"event":"order","ts":1.7724423001E18}]`, Options{}, paid, ""},
	})
}

func TestListsOfCases(t *testing.T) {
	const ocel = "names several cases, so this is an object-centric log"
	flat := Options{Columns: Columns{Case: "ocel:type:item", Activity: "ocel:activity"}}
	checkExports(t, []export{
		{"only lists of several", "ocel:activity,ocel:type:item\npack,\"['i1', 'i2']\"\n", flat, refused, ocel},
		{"arrays of PostgreSQL", "order_id,event\n{1},order\n\"{1,2}\",pay\n", Options{}, refused, "export:3: order_id: \"{1,2}\" " + ocel},
		{"arrays of JSON", `[{"order_id":["a"],"event":"order"},{"order_id":["a","b"],"event":"pay"}]`, Options{}, refused, ocel},
		{"without brackets", "order_id,event\n1,order\n1;2,pay\n", Options{}, "1: order\n1;2: pay\n", `"1;2" names several instances (line 3)`},
		{"a key of two parts", "order_id;event\n[7,1];order\n[7,1];pay\n", Options{}, "[7,1]: order pay\n", "is a list (line 2), and was read as one instance"},
		{"an empty list", "order_id,event\n[1],order\n[],ping\n", Options{}, "[1]: order\n", `it has "[]" for "order_id"`},
		{"a name with a comma", "case;event\nLee, Ann;order\nLee, Bob;order\n", Options{}, "Lee, Ann: order\nLee, Bob: order\n", ""},
	})
}
