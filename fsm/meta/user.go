package meta

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"strconv"

	"warren/internal/fields"
	"warren/mq"
)

// UserPassword and UserTags each change one attribute, so that concurrent changes by two operators do not
// overwrite each other.

func (s *State) userAdd(op UserAdd) Result {
	if err := checkName("user", op.Name); err != nil {
		return errResult(err)
	}
	if old, ok := s.users.get([]byte(op.Name)); ok {
		if op.PasswordHash != "" && sameEncoding(old, op) { // a retry of the same request, since the hash has a unique salt
			return Result{Value: true}
		}
		return errResult(mq.Errorf(mq.PreconditionFailed, "User \"%s\" already exists", op.Name))
	}
	return s.userPut(UserPut(op))
}

func (s *State) userPassword(op UserPassword) Result {
	return s.updateUser(op.Name, func(u *User) { u.PasswordHash, u.Algorithm = op.PasswordHash, op.Algorithm })
}

func (s *State) userTags(op UserTags) Result {
	return s.updateUser(op.Name, func(u *User) { u.Tags = op.Tags })
}

func (s *State) updateUser(name string, change func(*User)) Result {
	old, ok := s.users.get([]byte(name))
	if !ok {
		return errResult(NoUser(name))
	}
	next := *old
	change(&next)
	s.putUser(&next)
	s.emit(PermissionsChanged{})
	return Result{Value: true}
}

// userAbsentPrefix is the prefix of the settings that distinguish a user from a deleted user of the same
// name; the User record has no field for that. A request that creates a user also stores, in such a setting,
// a metadata index at which the name was unused. That value is true even if the creation fails, so an
// existing user is never mistaken for a recreated one. A user that an older release created has no such
// setting.
const userAbsentPrefix = "user-absent:"

// UserAbsentSetting returns the name of a user's userAbsentPrefix setting. The user name is hashed to limit the
// length of the result.
func UserAbsentSetting(user string) string {
	return fmt.Sprintf("%s%x", userAbsentPrefix, sha256.Sum256([]byte(user)))
}

// MarkNewUser returns the operations to propose together with op. If op creates a user, the result stores the
// user's UserAbsentSetting, and whether its name had an earlier owner. Otherwise it is empty.
func (v *View) MarkNewUser(op Op, nowMs int64) []Op {
	var name string
	switch op := op.(type) {
	case UserPut:
		name = op.Name
	case UserAdd:
		name = op.Name
	}
	if name == "" || v.User(name) != nil {
		return nil
	}

	ops := []Op{SettingPut{Name: UserAbsentSetting(name), Value: strconv.FormatUint(v.index, 10)}}
	if _, wasUsed := v.Setting(usedNameSetting(name)); wasUsed {
		ops = append(ops, SettingPut{Name: nameTakenSetting(name), Value: strconv.FormatInt(nowMs, 10)})
	}
	return ops
}

// MarkDeletedUser returns the operations to propose together with the deletion of a user.
func (v *View) MarkDeletedUser(name string) []Op {
	ops := []Op{SettingDelete{Name: UserAbsentSetting(name)}}
	if v.Level() < levelUsedNames {
		return ops
	}
	return append(ops, SettingDelete{Name: nameTakenSetting(name)}, SettingPut{Name: usedNameSetting(name), Value: "true"})
}

// userNamePrefix is the prefix of the settings that keep a deleted user's messages from a new user with its name.
const userNamePrefix = "user-name-"

// usedNameSetting exists once a user with the name was deleted. It must stay for good, because that user's queues can
// reach the trash at any later time. A short hash therefore bounds the number of these settings. A name that merely has
// the same hash loses only the access to what was removed before its user existed.
func usedNameSetting(user string) string {
	hash := sha256.Sum256([]byte(user))
	return fmt.Sprintf("%sused:%x", userNamePrefix, hash[:2])
}

func nameTakenSetting(user string) string {
	return fmt.Sprintf("%staken:%x", userNamePrefix, sha256.Sum256([]byte(user)))
}

// NameTakenMs returns the time at which a user took the name of a deleted one, or 0 if it has not.
func (v *View) NameTakenMs(user string) int64 {
	text, _ := v.Setting(nameTakenSetting(user))
	takenMs, _ := strconv.ParseInt(text, 10, 64)
	return takenMs
}

// UserDeletedSince reports whether a user that existed at a metadata index was deleted after it,
// even if another user has the name now.
func (v *View) UserDeletedSince(name string, index uint64) bool {
	text, _ := v.Setting(UserAbsentSetting(name))
	absentAtIndex, err := strconv.ParseUint(text, 10, 64)
	return v.User(name) == nil || err == nil && absentAtIndex > index
}

// NoUser returns the operator-facing error for a missing user.
func NoUser(name string) *mq.Error { return mq.Errorf(mq.NotFound, "User \"%s\" does not exist", name) }

// NoVHost returns the operator-facing error for a missing vhost.
func NoVHost(name string) *mq.Error {
	return mq.Errorf(mq.NotFound, "Virtual host '%s' does not exist", name)
}

// OldPassword is a second valid password, which lets clients switch to the current one gradually. It is
// removed when the current password changes or the user is deleted.
type OldPassword struct {
	User string
	Password
	UntilMs int64 // expiry; 0 for never
}

type (
	// PasswordRotate changes an existing user's password, and keeps the previous one as the OldPassword until
	// UntilMs.
	PasswordRotate struct {
		Name, PasswordHash, Algorithm string
		UntilMs                       int64
	}
	// OldPasswordPut replaces the OldPassword of an existing user. An empty hash removes the OldPassword; if
	// UntilMs is also set, it is removed only if it has expired by that time. The result's Value is whether
	// anything changed.
	OldPasswordPut struct{ OldPassword }
)

func (p *OldPassword) layout(c *fields.Codec) {
	c.Text(&p.User, &p.Hash, &p.Algorithm)
	c.Int(&p.UntilMs)
}

func (PasswordRotate) code() opcode { return opPasswordRotate }
func (OldPasswordPut) code() opcode { return opOldPasswordPut }

func (o PasswordRotate) layout(c *fields.Codec) Op {
	c.Text(&o.Name, &o.PasswordHash, &o.Algorithm)
	c.Int(&o.UntilMs)
	return o
}

func (o OldPasswordPut) layout(c *fields.Codec) Op {
	o.OldPassword.layout(c)
	return o
}

func (s *State) passwordRotate(op PasswordRotate) Result {
	u, ok := s.users.get([]byte(op.Name))
	if ok && u.PasswordHash == op.PasswordHash { // a retry must not overwrite the old password
		return Result{Value: false}
	}
	r := s.userPassword(UserPassword{op.Name, op.PasswordHash, op.Algorithm})
	if r.Err == nil && u.PasswordHash != "" {
		s.oldPasswords.put([]byte(op.Name), &OldPassword{op.Name, u.Password(), op.UntilMs})
	}
	return r
}

func (s *State) oldPasswordPut(op OldPasswordPut) Result {
	key := []byte(op.User)
	if _, ok := s.users.get(key); !ok {
		return errResult(NoUser(op.User))
	}
	old, ok := s.oldPasswords.get(key)
	switch {
	case op.Hash != "":
		s.oldPasswords.put(key, &op.OldPassword)
	case !ok || op.UntilMs != 0 && !old.expired(op.UntilMs):
		return Result{Value: false}
	default:
		s.oldPasswords.delete(key)
	}
	s.emit(PermissionsChanged{})
	return Result{Value: true}
}

// putUser stores a user. Changing the password removes the OldPassword.
func (s *State) putUser(u *User) {
	key := []byte(u.Name)
	if old, ok := s.users.get(key); ok && old.PasswordHash != u.PasswordHash {
		s.oldPasswords.delete(key)
	}
	s.users.put(key, u)
}

func (p *OldPassword) expired(nowMs int64) bool { return p.UntilMs != 0 && p.UntilMs <= nowMs }

// OldPassword returns a user's unexpired old password, or nil.
func (v *View) OldPassword(user string, nowMs int64) *OldPassword {
	if p := findRecord(v.oldPasswords, []byte(user)); p != nil && !p.expired(nowMs) {
		return p
	}
	return nil
}

// OldPasswords iterates over the unexpired old passwords by user name.
func (v *View) OldPasswords(nowMs int64) iter.Seq[*OldPassword] {
	return func(yield func(*OldPassword) bool) {
		for p := range valuesOf(&v.oldPasswords, nil) {
			if !p.expired(nowMs) && !yield(p) {
				return
			}
		}
	}
}

// Passwords returns a user's valid passwords, the current one first.
func (v *View) Passwords(u *User, nowMs int64) []Password {
	passwords := []Password{u.Password()}
	if old := v.OldPassword(u.Name, nowMs); old != nil {
		passwords = append(passwords, old.Password)
	}
	return passwords
}

// MaxSlowHashes returns the highest number of slow (PBKDF2) password hashes that any one user has.
func (v *View) MaxSlowHashes() (limit int) {
	for u := range v.Users() {
		n := 0
		for _, p := range v.Passwords(u, 0) { // includes expired passwords, because a login checks a dummy hash in their place
			if p.IsSlow() {
				n++
			}
		}
		limit = max(limit, n)
	}
	return limit
}

// oldPasswordPruneBatch limits how many expired passwords are removed at once.
const oldPasswordPruneBatch = 1000

// PruneOldPasswords returns the operations that remove expired passwords.
func (v *View) PruneOldPasswords(nowMs int64) (ops []Op) {
	for p := range valuesOf(&v.oldPasswords, nil) {
		if p.expired(nowMs) && len(ops) < oldPasswordPruneBatch {
			ops = append(ops, OldPasswordPut{OldPassword{User: p.User, UntilMs: nowMs}})
		}
	}
	return ops
}
