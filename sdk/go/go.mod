module aqueduct.invalid/aqueduct

go 1.21
