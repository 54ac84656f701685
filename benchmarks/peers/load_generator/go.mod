module loadgenerator

go 1.27
