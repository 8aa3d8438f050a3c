# AWS load balancers for a pgquorum cluster whose nodes have pgquorum.http_port = 8080. Not run by any test.
# An Application Load Balancer speaks only HTTP, so PostgreSQL's connections go through a Network Load Balancer.

variable "vpc_id" { type = string }
variable "subnet_ids" { type = list(string) }
variable "security_group_ids" { type = list(string) }
variable "instance_ids" {
  description = "The data nodes, by node name"
  type        = map(string)
}

locals {
  pools = {
    primary  = { port = 5432, path = "/primary" }
    standbys = { port = 5433, path = "/replica" }
  }
  pool_members = { for pair in setproduct(keys(local.pools), keys(var.instance_ids)) : join("-", pair) => pair }
}

resource "aws_lb" "postgres" {
  name                             = "pgquorum-postgres"
  load_balancer_type               = "network"
  internal                         = true
  subnets                          = var.subnet_ids
  security_groups                  = var.security_group_ids
  enable_cross_zone_load_balancing = true # most zones have no primary
}

resource "aws_lb_target_group" "postgres" {
  for_each               = local.pools
  name                   = "pgquorum-${each.key}"
  protocol               = "TCP"
  port                   = 5432
  vpc_id                 = var.vpc_id
  connection_termination = true

  health_check {
    protocol            = "HTTP"
    port                = 8080
    path                = each.value.path
    matcher             = "200"
    interval            = 5
    timeout             = 2
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "postgres" {
  for_each          = local.pools
  load_balancer_arn = aws_lb.postgres.arn
  protocol          = "TCP"
  port              = each.value.port

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.postgres[each.key].arn
  }
}

resource "aws_lb_target_group_attachment" "postgres" {
  for_each         = local.pool_members
  target_group_arn = aws_lb_target_group.postgres[each.value[0]].arn
  target_id        = var.instance_ids[each.value[1]]
}

# The status page and the JSON endpoints have no login, so this balancer is internal too.
resource "aws_lb" "api" {
  name               = "pgquorum-api"
  load_balancer_type = "application"
  internal           = true
  subnets            = var.subnet_ids
  security_groups    = var.security_group_ids
}

resource "aws_lb_target_group" "api" {
  name     = "pgquorum-api"
  protocol = "HTTP"
  port     = 8080
  vpc_id   = var.vpc_id

  health_check {
    path                = "/health"
    matcher             = "200"
    interval            = 30
    timeout             = 5
    healthy_threshold   = 2
    unhealthy_threshold = 3
  }

  stickiness {
    type            = "lb_cookie"
    cookie_duration = 86400
  }
}

resource "aws_lb_listener" "api" {
  load_balancer_arn = aws_lb.api.arn
  protocol          = "HTTP"
  port              = 8080

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.api.arn
  }
}

resource "aws_lb_target_group_attachment" "api" {
  for_each         = var.instance_ids
  target_group_arn = aws_lb_target_group.api.arn
  target_id        = each.value
}
