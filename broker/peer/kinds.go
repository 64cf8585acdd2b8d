package peer

import "warren/internal/remote"

// The kinds of requests on a lane. Each has a remote.Call, here or in the package that the comment names.
const (
	KindAttach remote.Kind = 1 + iota
	KindDetach
	KindGet
	KindStat
	KindPurge
	KindPropose // metadata
	KindReadIndex
	_
	KindCancelDelayed
	KindRecent
	KindRequester // directreply
	KindRemove
	KindDigests // consistency
	KindCount   // session
	KindFetch
	KindBrowse
	KindNextDue
	KindSendDelayed
	KindMove
	KindBackup // backup
	KindHold
	KindRelocate
	KindBarrier
	KindStep
	KindWithdraw
	KindDemand
	KindStream       // streamlog
	KindStreamRead   // streamclient
	KindStreamActive // streamactive
	KindStreamBackup // backup
	KindWindow
	KindVerify
	KindResigned
	KindArrival
	KindRequireView
	KindReadKeys // compacted
	KindKeyArrival
	KindMQTTClose // mqttsession
	KindCapacity
	KindListWaiting
	KindDropWaiting
	KindStandby // standby
	KindMirror  // standby
	KindUndelivered
	KindStored
	KindNeed
	KindChecked // restart
	KindTrash   // trash
	KindDiscard
	KindScheduled
	KindTally
	KindSift
)
