// Package falsealarm has the parts of spex spec amend --accept: the advice that names the command, the search for the deviation and
// the file, the change that allows the deviation, and the migration.
package falsealarm
