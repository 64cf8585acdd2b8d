package topology

import (
	"warren/fsm/meta"
	"warren/mq"
)

// checkPassword refuses the hash of a password that nobody could log in with: anywhere, or at
// members of the cluster that do not know its algorithm yet. Those could not even read that a
// user has two.
func checkPassword(v *meta.View, op meta.Op) error {
	var p meta.Password
	rotates := false // that let the same user in
	switch op := op.(type) {
	case meta.UserPut:
		p = (*meta.User)(&op).Password()
	case meta.UserAdd:
		p = (*meta.User)(&op).Password()
	case meta.UserPassword:
		p = meta.Password{Hash: op.PasswordHash, Algorithm: op.Algorithm}
	case meta.PasswordRotate:
		p, rotates = meta.Password{Hash: op.PasswordHash, Algorithm: op.Algorithm}, true
	case meta.OldPasswordPut:
		p, rotates = op.Password, true
	}
	switch {
	case rotates && v.Level() < meta.LevelPasswords:
		return mq.Errorf(mq.PreconditionFailed, "a second password cannot be kept until all nodes are upgraded")
	case p.Hash == "":
		return nil
	case p.Algorithm != "" && meta.SaltBytes(p.Algorithm) == 0:
		return mq.Errorf(mq.PreconditionFailed, "unsupported hashing algorithm '%s'; the supported algorithms are %s", p.Algorithm, meta.HashAlgorithms)
	case p.Slow() && v.Level() < meta.LevelPasswords:
		return mq.Errorf(mq.PreconditionFailed, "passwords hashed with %s cannot be used until all nodes are upgraded", p.Algorithm)
	}
	return nil
}
