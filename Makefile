# The two commands: `make demo` runs the main job, `make test` passes the tests. Both do all the set-up, need neither
# root nor a running server, and keep what they fetch under ~/.cache/andiron.

.PHONY: demo test verify fix

demo:
	@echo "Builds Andiron, then sends 336,776 flights through Kafka and a PySpark program into a Delta table."
	@echo "The first build compiles about 500 crates, in 10 to 15 minutes on two cores. The run itself takes a minute."
	@cargo xtask demo

test:
	@cargo xtask test

verify:
	@cargo xtask verify

fix:
	@cargo xtask fix
