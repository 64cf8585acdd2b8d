package wire

// TxSelect makes the channel transactional.
type TxSelect struct{ noArguments }

func (TxSelect) ID() (class, method uint16) { return 90, 10 }

// TxSelectOk is the response to tx.select.
type TxSelectOk struct{ noArguments }

func (TxSelectOk) ID() (class, method uint16) { return 90, 11 }

// TxCommit commits the transaction.
type TxCommit struct{ noArguments }

func (TxCommit) ID() (class, method uint16) { return 90, 20 }

// TxCommitOk is the response to tx.commit.
type TxCommitOk struct{ noArguments }

func (TxCommitOk) ID() (class, method uint16) { return 90, 21 }

// TxRollback abandons the transaction.
type TxRollback struct{ noArguments }

func (TxRollback) ID() (class, method uint16) { return 90, 30 }

// TxRollbackOk is the response to tx.rollback.
type TxRollbackOk struct{ noArguments }

func (TxRollbackOk) ID() (class, method uint16) { return 90, 31 }
