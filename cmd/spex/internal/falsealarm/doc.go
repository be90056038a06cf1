// Package falsealarm has the parts of spex spec amend --instance and --accept: the advice that names the commands, the search for the
// deviation and the files, the changes that allow an instance or a deviation, and the migration.
package falsealarm
