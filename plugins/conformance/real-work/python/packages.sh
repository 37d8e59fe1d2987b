echo defusedxml==0.7.1 >>requirements.txt
