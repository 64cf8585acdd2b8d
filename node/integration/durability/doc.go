// Package durability tests how whole nodes keep their data: snapshots, damaged files, recoveries, backups and standbys.
package durability
