//go:build !spexbroken

package shard

// loseTail does nothing in this build. See package failpoint for builds that
// break their promises.
func loseTail(Config) {}

// LedLately returns false in this build.
func LedLately(*Group) bool { return false }
