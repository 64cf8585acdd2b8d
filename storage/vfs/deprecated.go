package vfs

// Lagging is the former name of WritebackRecorder.
//
// Deprecated: Use WritebackRecorder.
type Lagging = WritebackRecorder

// Held is the former name of OpenFiles.
//
// Deprecated: Use OpenFiles.
func (m *Mem) Held() int { return m.OpenFiles() }

// HalfDone is the former name of PartialFailure.
//
// Deprecated: Use PartialFailure.
type HalfDone = PartialFailure

// Done is the former name of LateFailure.
//
// Deprecated: Use LateFailure.
type Done = LateFailure

// IsShort is the former name of IsResourceExhausted.
//
// Deprecated: Use IsResourceExhausted.
func IsShort(err error) bool { return IsResourceExhausted(err) }

// LacksDescriptor is the former name of IsOutOfDescriptors.
//
// Deprecated: Use IsOutOfDescriptors.
func LacksDescriptor(err error) bool { return IsOutOfDescriptors(err) }

// HasNoLinks is the former name of IsLinkUnsupported.
//
// Deprecated: Use IsLinkUnsupported.
func HasNoLinks(err error) bool { return IsLinkUnsupported(err) }
