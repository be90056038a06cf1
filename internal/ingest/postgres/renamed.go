package postgres

import "slices"

// presentNames returns the names that the columns of an earlier change have now. The stream has no numbers of columns, but their order
// never changes, and a new one comes last. So a name stays as it is only where a dropped column leaves a doubt.
func presentNames(then []string, t *table) []string {
	now := slices.DeleteFunc(slices.Clone(t.Attributes), func(a attribute) bool { return !a.Dropped && !slices.Contains(t.Columns, a.Name) })
	kept, fresh := make([]bool, len(then)), make([]bool, len(now))
	for i, name := range then {
		kept[i] = slices.Contains(t.Columns, name)
	}
	for j, a := range now {
		fresh[j] = a.Dropped || !slices.Contains(then, a.Name)
	}
	// fits[i][j] is set if then[i:] can be the beginning of now[j:], which may have been without some of its dropped columns.
	fits := make([][]bool, len(then)+1)
	same := func(i, j int) bool { return (then[i] == now[j].Name || !kept[i] && fresh[j]) && fits[i+1][j+1] }
	absent := func(i, j int) bool { return now[j].Dropped && fits[i][j+1] }
	fits[len(then)] = slices.Repeat([]bool{true}, len(now)+1)
	for i := len(then) - 1; i >= 0; i-- {
		fits[i] = make([]bool, len(now)+1)
		for j := len(now) - 1; j >= 0; j-- {
			fits[i][j] = same(i, j) || absent(i, j)
		}
	}
	names := slices.Clone(then)
	if !fits[0][0] {
		return names
	}
	// A column is known if its first possible place is also its last.
	for i, first, last := 0, 0, 0; i < len(then); i, first, last = i+1, first+1, last+1 {
		for !same(i, first) {
			first++
		}
		for absent(i, last) {
			last++
		}
		if first == last && !now[first].Dropped {
			names[i] = now[first].Name
		}
	}
	return names
}
