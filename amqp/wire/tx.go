package wire

// TxSelect makes the channel transactional.
type TxSelect struct{ noArguments }

// ID returns class 90, method 10.
func (TxSelect) ID() (class, method uint16) { return 90, 10 }

// TxSelectOk is the response to tx.select.
type TxSelectOk struct{ noArguments }

// ID returns class 90, method 11.
func (TxSelectOk) ID() (class, method uint16) { return 90, 11 }

// TxCommit commits the transaction.
type TxCommit struct{ noArguments }

// ID returns class 90, method 20.
func (TxCommit) ID() (class, method uint16) { return 90, 20 }

// TxCommitOk is the response to tx.commit.
type TxCommitOk struct{ noArguments }

// ID returns class 90, method 21.
func (TxCommitOk) ID() (class, method uint16) { return 90, 21 }

// TxRollback abandons the transaction.
type TxRollback struct{ noArguments }

// ID returns class 90, method 30.
func (TxRollback) ID() (class, method uint16) { return 90, 30 }

// TxRollbackOk is the response to tx.rollback.
type TxRollbackOk struct{ noArguments }

// ID returns class 90, method 31.
func (TxRollbackOk) ID() (class, method uint16) { return 90, 31 }
