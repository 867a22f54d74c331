sink "vip" "l4lb" {
  datapath = "user"
  prefer   = "node" # Use the tasks on this host while one of them is healthy.
}
