module loadgenerator

go 1.19
