// Package procstat reads how much processor time processes of this machine have used, and finds the
// processes that listen at given addresses. It works on Linux only, and reads only what the user of this
// process may read. It also reads from the metrics of a Go server how much memory that has allocated.
package procstat
