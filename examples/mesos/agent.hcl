sink "vip" "l4lb" { datapath = "user" }
