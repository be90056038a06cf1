// Package backup has the commands that back up a cluster, check backups, and restore them.
package backup
