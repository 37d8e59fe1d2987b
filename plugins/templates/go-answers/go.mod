module order-key

go 1.27

require go.bytecodealliance.org/pkg v0.2.3
